//! A serializer and a compressor on real crates. The setting `fault` plants a fault, or chooses another version of the schema.

use std::cell::RefCell;

use bellwether_guest::{Configure, Settings};

mod compressor;
mod serializer;

thread_local!(static FAULT: RefCell<String> = const { RefCell::new(String::new()) });

fn fault() -> String {
    FAULT.with_borrow(String::clone)
}

struct Planted;
bellwether_guest::export_serializer!(Planted);
bellwether_guest::export_compressor!(Planted);
bellwether_guest::export_settings!(Planted);

impl Configure for Planted {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        FAULT.set(settings.parse("fault")?.unwrap_or_default());
        Ok(())
    }
}
