//! An identity: it derives the name of a cache entry from its key, and from its content if it has one.
//!
//! Different entries need different names, so this one begins with the length of the key. Put your own rule in its place.

use bellwether_guest::Identity;

struct Stage;

impl Identity for Stage {
    fn generate(_cache: &str, key: &str, content: Option<&[u8]>) -> Result<String, String> {
        let content: String = content.unwrap_or_default().iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(format!("{}:{key}{content}", key.len()))
    }
}

bellwether_guest::export_identity!(Stage);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_contents_cannot_be_confused() {
        let name = |key, content| Stage::generate("pages", key, content).unwrap();
        assert_eq!(name("home", None), "4:home");
        assert_ne!(name("home", Some(&[1])), name("home01", None));
    }
}
