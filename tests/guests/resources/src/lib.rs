//! A program that makes the host keep WASI resources. Its arguments are `keep` or `drop`, a number, and what to create.
#![cfg(target_family = "wasm")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::any::Any;

use wasip2::filesystem::types as files2;
use wasip2::http::types as http2;
use wasip3::filesystem::types as files3;
use wasip3::http::types as http3;
use wasip3::sockets::types as sockets3;
use wasip3::{wit_future, wit_stream};

struct Program;

wasip3::cli::command::export!(Program);

impl wasip3::exports::cli::run::Guest for Program {
    async fn run() -> Result<(), ()> {
        let args: Vec<String> = std::env::args().collect();
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        for _ in 0..args[2].parse::<u32>().unwrap() {
            let resource = create(&args[3..]).await;
            if args[1] == "keep" {
                std::mem::forget(resource);
            }
        }
        Ok(())
    }
}

async fn create(what: &[&str]) -> Box<dyn Any> {
    let large = || [("x-a".to_owned(), vec![b'a'; 100_000])];
    let dir2 = || wasip2::filesystem::preopens::get_directories().remove(0).0;
    let dir3 = || wasip3::filesystem::preopens::get_directories().remove(0).0;
    match *what {
        ["fields-2"] => Box::new(http2::Fields::from_list(&large()).unwrap()),
        ["fields-3"] => Box::new(http3::Fields::from_list(&large()).unwrap()),
        ["request-2"] => Box::new(http2::OutgoingRequest::new(http2::Fields::from_list(&large()).unwrap())),
        ["body-2"] => {
            let response = http2::OutgoingResponse::new(http2::Fields::new());
            let body = response.body().unwrap();
            let stream = body.write().unwrap();
            stream.write(&vec![0; stream.check_write().unwrap().try_into().unwrap()]).unwrap();
            Box::new(response)
        }
        ["file"] => Box::new(std::fs::File::open("/data/0").unwrap()),
        ["file-stream-2"] => {
            let file = dir2().open_at(files2::PathFlags::empty(), "0", files2::OpenFlags::empty(), files2::DescriptorFlags::READ);
            Box::new(file.unwrap().read_via_stream(0).unwrap())
        }
        ["file-stream-3"] => {
            let (path, open) = (files3::PathFlags::empty(), files3::OpenFlags::empty());
            let file = dir3().open_at(path, "0".to_owned(), open, files3::DescriptorFlags::READ).await;
            Box::new(file.unwrap().read_via_stream(0))
        }
        ["listing-2"] => Box::new(dir2().read_directory().unwrap()),
        ["listing-3"] => Box::new(dir3().read_directory()),
        ["names-3"] => {
            let (names, _outcome) = dir3().read_directory();
            assert_eq!(names.collect().await.len(), 5);
            Box::new(())
        }
        ["socket-2"] => {
            let family = wasip2::sockets::network::IpAddressFamily::Ipv4;
            Box::new(wasip2::sockets::tcp_create_socket::create_tcp_socket(family).unwrap())
        }
        ["socket-3"] => Box::new(sockets3::TcpSocket::create(sockets3::IpAddressFamily::Ipv4).unwrap()),
        ["tcp-3", action, port] => tcp_stream(action, port.parse().unwrap()).await,
        ["lookup-3"] => {
            assert!(!wasip3::sockets::ip_name_lookup::resolve_addresses("localhost".to_owned()).await.unwrap().is_empty());
            Box::new(())
        }
        ["stream"] => Box::new(wit_stream::new::<u8>()),
        ["texts", length, kept] => {
            assert_eq!(are_kept("a".repeat(length.parse().unwrap())).await, [kept == "kept"; 5]);
            Box::new(())
        }
        ["reply", authority, path] => Box::new(fetch(authority, path, None)),
        ["impatient", authority, path] => {
            let options = http2::RequestOptions::new();
            match path {
                "/silent" => options.set_first_byte_timeout(Some(50_000_000)).unwrap(),
                _ => options.set_between_bytes_timeout(Some(50_000_000)).unwrap(),
            }
            let body = fetch(authority, path, Some(options)).consume().unwrap();
            match body.stream().unwrap().blocking_read(1) {
                Err(wasip2::io::streams::StreamError::LastOperationFailed(why)) => panic!("{}", why.to_debug_string()),
                other => panic!("{other:?}"),
            }
        }
        _ => panic!("unknown resource"),
    }
}

/// A stream without its socket, and without the future of its outcome.
async fn tcp_stream(action: &str, port: u16) -> Box<dyn Any> {
    let socket = sockets3::TcpSocket::create(sockets3::IpAddressFamily::Ipv4).unwrap();
    let address = sockets3::IpSocketAddress::Ipv4(sockets3::Ipv4SocketAddress { address: (127, 0, 0, 1), port });
    if action == "listen" {
        socket.bind(address).unwrap();
        return Box::new(socket.listen().unwrap());
    }
    socket.connect(address).await.unwrap();
    if action == "receive" {
        return Box::new(socket.receive().0);
    }
    let (writer, reader) = wit_stream::new::<u8>();
    drop(socket.send(reader));
    Box::new(writer)
}

/// Whether the host keeps a text as a method, as an authority, and as an error.
async fn are_kept(text: String) -> [bool; 5] {
    let old = http2::OutgoingRequest::new(http2::Fields::new());
    let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
    let (new, sent) = http3::Request::new(http3::Fields::new(), None, trailers, None);
    [
        old.set_method(&http2::Method::Other(text.clone())).is_ok(),
        old.set_authority(Some(&text)).is_ok(),
        new.set_method(&http3::Method::Other(text.clone())).is_ok(),
        new.set_authority(Some(&text)).is_ok(),
        {
            let (tell, outcome) = wit_future::new(|| Ok(()));
            let _body = http3::Request::consume_body(new, outcome);
            tell.write(Err(http3::ErrorCode::InternalError(Some(text.clone())))).await.unwrap();
            format!("{:?}", sent.await.unwrap_err()).contains(&text)
        },
    ]
}

fn fetch(authority: &str, path: &str, options: Option<http2::RequestOptions>) -> http2::IncomingResponse {
    let request = http2::OutgoingRequest::new(http2::Fields::new());
    request.set_scheme(Some(&http2::Scheme::Http)).unwrap();
    request.set_authority(Some(authority)).unwrap();
    request.set_path_with_query(Some(path)).unwrap();
    let reply = wasip2::http::outgoing_handler::handle(request, options).unwrap();
    reply.subscribe().block();
    reply.get().unwrap().unwrap().unwrap()
}
