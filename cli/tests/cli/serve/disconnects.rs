//! `--disconnect-grace`, and the guest's setting.

use super::*;

/// Reads the beginning of an endless answer, and closes the connection.
fn leave(serving: &Serving, customer: &str) {
    serving.send("GET", &format!("/bill/open/{customer}"), "").read_exact(&mut [0; 12]).unwrap();
}

/// Returns once the customer's handler has ended.
fn is_billed(serving: &Serving, customer: &str) -> bool {
    serving.get(&format!("/hold-and-wait/serving-{customer}/open"), "");
    body(&serving.get(&format!("/count/{customer}"), "")) == "2"
}

#[test]
fn first_cancellation_in_mid_response_names_the_option() {
    let serving = Serving::start(&[]);
    for _ in 0..3 {
        serving.send("GET", "/hang-later", "").read_exact(&mut [0; 12]).unwrap();
    }
    let notes = serving.notes();
    assert_eq!(notes.matches("`--disconnect-grace`").count(), 1, "{notes}");
}

#[test]
fn grace_of_the_option_or_of_the_guest_lets_a_handler_bill() {
    let folder = tempfile::tempdir().unwrap();
    for (setting, option) in [("1h", None), ("0s", Some("--disconnect-grace=1h"))] {
        let config = folder.path().join("bellwether.toml");
        let text = format!("version = 1\n[guest]\nlocks = ['*']\ncaches = ['*']\ndisconnect_grace = '{setting}'");
        std::fs::write(&config, text).unwrap();
        let serving = Serving::start(&["--config", config.to_str().unwrap()].into_iter().chain(option).collect::<Vec<_>>());
        leave(&serving, "ann");
        assert!(is_billed(&serving, "ann"), "{setting}");
        let notes = serving.notes();
        assert!(!notes.contains("grace"), "{notes}");
    }
}

#[test]
fn handler_with_a_grace_does_not_take_a_part_of_an_upload_for_the_whole() {
    let serving = Serving::start(&["--disconnect-grace", "1h"]);
    for (customer, framing, part) in
        [("ann", "Content-Length: 9", "part"), ("bob", "Transfer-Encoding: chunked", "4\r\npart\r\n")]
    {
        let mut stream =
            serving.send("POST", &format!("/bill-broken-upload/{customer}"), &format!("{framing}\r\nExpect: 100-continue\r\n"));
        // The server asks for the body when the handler reads it.
        stream.read_exact(&mut [0; 12]).unwrap();
        stream.write_all(part.as_bytes()).unwrap();
        drop(stream);
        assert!(is_billed(&serving, customer), "{framing}");
    }
}
