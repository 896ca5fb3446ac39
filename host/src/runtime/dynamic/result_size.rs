//! The memory that wasmtime's dynamic values take.
//!
//! Wasmtime makes a whole result before the host sees it, and only its fuel bounds that. The fuel pays for each value and for the
//! letters of each name, but not for the strings and the spare room around them. So a call gets less fuel, by the worst case of its type.

use wasmtime::component::Val;

use super::types::ValueType;

const VALUE: i64 = count(size_of::<Val>());
const STRING: i64 = count(size_of::<String>());

/// The most memory for each unit of fuel, in quarters of a byte.
pub(super) fn quarters_per_fuel(result: Option<&ValueType>) -> u64 {
    const STEPS: [i64; 14] = [4, 5, 6, 7, 8, 10, 12, 16, 20, 24, 32, 48, 64, 96];
    let is_enough = |price: &i64| result.is_none_or(|ty| Price(*price).loss(ty, false).is_some());
    STEPS.into_iter().find(is_enough).unwrap_or(128).cast_unsigned()
}

/// What a value takes besides its own place.
pub(super) fn heap_bytes(value: &Val) -> usize {
    let items = |items: &Vec<Val>| items.len() * size_of::<Val>() + items.iter().map(heap_bytes).sum::<usize>();
    let payload = |payload: &Option<Box<Val>>| payload.as_deref().map_or(0, |value| size_of::<Val>() + heap_bytes(value));
    let text = |text: &String| text.capacity().next_multiple_of(16);
    match value {
        Val::String(name) | Val::Enum(name) => text(name),
        // The spare room of a long list is never touched.
        Val::List(list) | Val::Tuple(list) => items(list) + (list.capacity() - list.len()).min(64) * size_of::<Val>(),
        Val::Record(fields) => {
            let own: usize = fields.iter().map(|(name, field)| text(name) + heap_bytes(field)).sum();
            own + fields.capacity() * size_of::<(String, Val)>()
        }
        Val::Variant(name, inner) => text(name) + payload(inner),
        Val::Option(inner) | Val::Result(Ok(inner) | Err(inner)) => payload(inner),
        Val::Flags(names) => names.capacity() * size_of::<String>() + names.iter().map(text).sum::<usize>(),
        _ => 0,
    }
}

/// The quarters of a byte that one unit of fuel stands for.
#[derive(Clone, Copy)]
struct Price(i64);

impl Price {
    /// The most by which a value takes more than its fuel has paid for. `None` if that grows with the length of a list.
    fn loss(self, ty: &ValueType, is_in_list: bool) -> Option<i64> {
        let sum = |types: &[ValueType]| types.iter().map(|ty| self.loss(ty, is_in_list)).sum::<Option<i64>>();
        let boxed = |ty: Option<&ValueType>| ty.map_or(Some(0), |ty| Some(self.of(VALUE, VALUE) + self.loss(ty, is_in_list)?));
        let list = |item: i64| {
            // The spare room of short lists adds up. It is at most their length, or three places.
            let each = self.of(if is_in_list { 2 * VALUE } else { VALUE }, VALUE) + item;
            (each <= 0).then(|| (each + self.of(2 * VALUE, 0)).max(0))
        };
        let names = |names: &[String]| names.iter().map(|name| self.of_text(name)).sum::<i64>();
        match ty {
            ValueType::String => Some(self.of_text("a").max(0)),
            ValueType::Bytes => list(0),
            ValueType::List(item) => list(self.loss(item, true)?),
            ValueType::Tuple(types) => Some(self.of_vector(types.len(), VALUE, VALUE) + sum(types)?),
            ValueType::Record(labels, types) => {
                Some(self.of_vector(types.len(), STRING + VALUE, VALUE) + names(labels) + sum(types)?)
            }
            ValueType::Variant(labels, payloads) => {
                let mut cases = labels.iter().zip(payloads).map(|(name, ty)| Some(self.of_text(name) + boxed(ty.as_ref())?));
                cases.try_fold(i64::MIN, |most, case| Some(most.max(case?)))
            }
            ValueType::Enum(labels) => labels.iter().map(|name| self.of_text(name)).max(),
            ValueType::Flags(labels) => {
                Some(self.of_vector(labels.len(), STRING, 0) + labels.iter().map(|name| self.of_text(name).max(0)).sum::<i64>())
            }
            ValueType::Option(inner) => Some(boxed(Some(inner))?.max(0)),
            ValueType::Result(payloads) => Some(boxed(payloads[0].as_ref())?.max(boxed(payloads[1].as_ref())?)),
            _ => Some(0),
        }
    }

    fn of(self, bytes: i64, fuel: i64) -> i64 {
        4 * bytes - self.0 * fuel
    }

    /// Allocators hand out multiples of 16 bytes.
    fn of_text(self, text: &str) -> i64 {
        self.of(count(text.len().next_multiple_of(16)), count(text.len()))
    }

    /// A vector begins with four places, and doubles them.
    fn of_vector(self, length: usize, bytes: i64, fuel: i64) -> i64 {
        self.of(count(length.next_power_of_two().max(4)) * bytes, count(length) * fuel)
    }
}

/// The types of a build have a limit, so their lengths fit.
const fn count(length: usize) -> i64 {
    (length as u64).cast_signed()
}
