//! A serializer that calls the function of WASI 0.3 that its input names. It returns any other input as it is.

use bellwether_guest::Serializer;
use wasip3::cli::{environment, stdin, stdout};
use wasip3::clocks::{monotonic_clock, system_clock};
use wasip3::sockets::types::{IpAddressFamily, TcpSocket};
use wasip3::wit_bindgen::block_on;

struct Commands;
bellwether_guest::export_serializer!(Commands);

impl Serializer for Commands {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        let answer = match &value[..] {
            b"environment" => format!("{:?}", environment::get_environment()),
            b"directories" => wasip3::filesystem::preopens::get_directories().len().to_string(),
            b"clocks" => format!("{} {}", monotonic_clock::now(), system_clock::now().seconds),
            b"resolutions" => format!("{} {}", monotonic_clock::get_resolution(), system_clock::get_resolution()),
            b"random" => wasip3::random::random::get_random_u64().to_string(),
            b"socket" => format!("{:?}", TcpSocket::create(IpAddressFamily::Ipv4)),
            b"print" => {
                let (mut writer, reader) = wasip3::wit_stream::new();
                let _end = stdout::write_via_stream(reader);
                format!("{} left", block_on(async move { writer.write_all(b"hello".to_vec()).await }).len())
            }
            b"read" => format!("{:?}", block_on(stdin::read_via_stream().0.collect())),
            b"sleep" => {
                block_on(monotonic_clock::wait_for(u64::MAX));
                "awake".to_owned()
            }
            _ => return Ok(value),
        };
        Ok(answer.into_bytes())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(bytes)
    }
}
