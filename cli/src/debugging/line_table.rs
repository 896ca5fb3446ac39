//! Looks up an offset of a component in its debug information.

use std::collections::HashMap;
use std::ops::Range;

use addr2line::gimli::{self, Dwarf, EndianSlice, LittleEndian};
use addr2line::{Context, Location};
use wasmparser::{Parser, Payload};

/// The debug information of all modules of a component. What cannot be read is left out.
pub(super) struct LineTable<'a> {
    modules: Vec<Module<'a>>,
}

struct Module<'a> {
    /// Addresses in the debug information count from here.
    code_start: usize,
    functions: Vec<Range<usize>>,
    lines: Context<EndianSlice<'a, LittleEndian>>,
}

/// A line of the source.
pub(super) struct SourceLine {
    pub(super) function: String,
    /// `FILE:LINE:COLUMN`.
    pub(super) place: String,
}

impl<'a> LineTable<'a> {
    pub(super) fn of(wasm: &'a [u8]) -> Self {
        let (mut modules, mut sections, mut functions, mut code_start) = (Vec::new(), HashMap::new(), Vec::new(), 0);
        for payload in Parser::new(0).parse_all(wasm).map_while(Result::ok) {
            match payload {
                Payload::Version { .. } => sections.clear(),
                Payload::CustomSection(section) => _ = sections.insert(section.name(), section.data()),
                Payload::CodeSectionStart { range, .. } => code_start = range.start,
                Payload::CodeSectionEntry(body) => functions.push(body.range()),
                Payload::End(_) if !functions.is_empty() => {
                    let section = |id: gimli::SectionId| {
                        Ok(EndianSlice::new(sections.get(id.name()).copied().unwrap_or_default(), LittleEndian))
                    };
                    let functions = std::mem::take(&mut functions);
                    modules.extend(Dwarf::load(section).and_then(Context::from_dwarf).map(|lines| Module {
                        code_start,
                        functions,
                        lines,
                    }));
                }
                _ => {}
            }
        }
        Self { modules }
    }

    /// The lines of the instruction at this offset: first its own, and then those into which it was inlined.
    ///
    /// A guest is stopped at the head of a loop or of a function, which often has no line. `may_follow` takes the next line then.
    pub(super) fn lines_at(&self, offset: usize, may_follow: bool) -> Vec<SourceLine> {
        self.modules.iter().find_map(|module| module.lines_at(offset, may_follow)).unwrap_or_default()
    }
}

impl Module<'_> {
    fn lines_at(&self, offset: usize, may_follow: bool) -> Option<Vec<SourceLine>> {
        let function = self.functions.iter().find(|function| function.contains(&offset))?;
        let [mut address, end] = [offset, function.end].map(|offset| offset.saturating_sub(self.code_start) as u64);
        if may_follow {
            let (next, ..) = self.lines.find_location_range(address, end).ok()?.find(|(.., location)| location.line.is_some())?;
            address = address.max(next);
        }
        let mut frames = self.lines.find_frames(address).skip_all_loads().ok()?;
        let lines = std::iter::from_fn(|| frames.next().ok()?).filter_map(|frame| {
            let Location { file, line, column } = frame.location?;
            let name = frame.function.as_ref().and_then(|function| function.raw_name().ok()).unwrap_or_default();
            Some(SourceLine {
                function: format!("{:#}", rustc_demangle::demangle(&name)),
                place: format!("{}:{}:{}", file?, line?, column.unwrap_or(0).max(1)),
            })
        });
        Some(lines.collect())
    }
}
