//! The images from which instances map their data. An image saves a copy at each start, and takes a file descriptor.
//!
//! wasmtime can turn images off only for a whole engine, and a second engine would need a second linker from each platform. But it
//! makes no image for a module that computes the place of a data segment. So adding 0 to one place turns a module's images off.

use std::ops::Range;

use wasm_encoder::{ComponentSectionId, Encode as _, Instruction};
use wasmparser::{DataKind, DataSectionReader, Operator, Parser, Payload};

use super::split::{Move, parser};

/// The deepest nesting that is rewritten. Each level copies all that is within it.
pub(super) const MAX_DEPTH: usize = 32;

/// The most images of a module or a component.
pub(super) fn count(wasm: &[u8]) -> u64 {
    let (mut memories, mut images) = (0, 0);
    for payload in parser(0).parse_all(wasm).map_while(Result::ok) {
        match payload {
            Payload::Version { .. } => memories = 0,
            Payload::MemorySection(section) => memories = section.count(),
            Payload::DataSection(data) if addition_for(&data).is_some() => images += u64::from(memories.min(data.count())),
            _ => {}
        }
    }
    images
}

/// A component that behaves the same, and whose instances copy their data. `None` for a malformed one.
pub(super) fn turn_off(wasm: &[u8]) -> Option<Vec<u8>> {
    // The modules and components that have begun, the outermost first.
    let (mut open, mut has_memory) = (Vec::<Vec<u8>>::new(), false);
    for payload in parser(0).parse_all(wasm) {
        let payload = payload.ok().filter(|_| open.len() <= MAX_DEPTH)?;
        let (id, mut content) = match (&payload, payload.as_section()) {
            (Payload::Version { range, .. }, _) => {
                open.push(wasm.get(range.clone())?.to_vec());
                has_memory = false;
                continue;
            }
            (Payload::End(_), _) if open.len() == 1 => return open.pop(),
            (Payload::End(_), _) if Parser::is_component(open.last()?) => (ComponentSectionId::Component.into(), open.pop()?),
            (Payload::End(_), _) => (ComponentSectionId::CoreModule.into(), open.pop()?),
            (Payload::ModuleSection { .. } | Payload::ComponentSection { .. }, _) | (_, None) => continue,
            (_, Some((id, range))) => (id, wasm.get(range)?.to_vec()),
        };
        has_memory |= matches!(payload, Payload::MemorySection(_));
        if let Payload::DataSection(data) = &payload
            && let Some((at, addition)) = addition_for(data).filter(|_| has_memory)
        {
            let rest = content.split_off(at - data.range().start);
            for instruction in addition {
                instruction.encode(&mut content);
            }
            content.extend(rest);
        }
        let outer = open.last_mut()?;
        outer.push(id);
        content.encode(outer);
    }
    None
}

/// Where the code of a rewritten component was in the original. `now` has the places of the original's sections of code.
pub(super) fn moves(original: &[u8], now: impl Iterator<Item = Range<usize>>) -> Vec<Move> {
    code_sections(original).zip(now).map(|(before, now)| Move { module: None, now, before: before.start }).collect()
}

pub(super) fn code_sections(wasm: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let payloads = parser(0).parse_all(wasm).map_while(Result::ok);
    payloads.filter_map(|payload| if let Payload::CodeSectionStart { range, .. } = payload { Some(range) } else { None })
}

/// The instructions that add 0 to the place of the first active segment, and their offset. `None` if there is no image anyway.
fn addition_for(data: &DataSectionReader<'_>) -> Option<(usize, [Instruction<'static>; 2])> {
    let mut place = data.clone().into_iter().map_while(Result::ok).find_map(|segment| match segment.kind {
        DataKind::Active { offset_expr, .. } => Some(offset_expr.get_operators_reader()),
        DataKind::Passive => None,
    })?;
    match (place.read().ok()?, place.read_with_offset().ok()?) {
        (Operator::I32Const { .. }, (Operator::End, at)) => Some((at, [Instruction::I32Const(0), Instruction::I32Add])),
        (Operator::I64Const { .. }, (Operator::End, at)) => Some((at, [Instruction::I64Const(0), Instruction::I64Add])),
        _ => None,
    }
}
