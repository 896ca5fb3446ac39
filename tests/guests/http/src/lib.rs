//! An HTTP handler of WASI 0.3, which does what the path says.
#![cfg(target_family = "wasm")]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test guest fails by trapping")]

use std::mem::forget;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bellwether_guest::{Cache, Lock, LockOptions};
use wasip3::http::client;
use wasip3::http::types::{ErrorCode, Fields, Request, RequestOptions, Response, Scheme};
use wasip3::{wit_bindgen, wit_future, wit_stream};

mod relay;

struct Handler;

static SERVED: AtomicU32 = AtomicU32::new(0);

wasip3::http::service::export!(Handler);

impl wasip3::exports::http::handler::Guest for Handler {
    async fn handle(request: Request) -> Result<Response, ErrorCode> {
        let path = request.get_path_with_query().unwrap_or_default();
        match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["hello"] => Ok(respond(200, format!("hello from {}", request.get_authority().unwrap_or_default()).into())),
            ["big", size] => Ok(respond(200, vec![b'x'; size.parse().unwrap()])),
            ["echo"] => {
                let (_done, until) = wit_future::new(|| Ok(()));
                let (body, _trailers) = Request::consume_body(request, until);
                Ok(respond(200, body.collect().await))
            }
            ["count", key] => {
                let visits = Cache::open("visits").unwrap();
                let lock = Lock::open(key, LockOptions::default()).unwrap().acquire().await.unwrap();
                let count = visits.get::<u32>(key).await.unwrap().unwrap_or_default() + 1;
                visits.set(key, &count).await.unwrap();
                lock.release().await.unwrap();
                Ok(respond(200, count.to_string().into()))
            }
            ["increment", key] => {
                Ok(respond(200, Cache::open("visits").unwrap().increment(key, 1).await.unwrap().to_string().into()))
            }
            ["read", key] => Ok(respond(200, Cache::open("pages").unwrap().get::<String>(key).await.unwrap().unwrap().into())),
            ["cacheable"] => {
                let visits = Cache::open("visits").unwrap();
                let count = visits.get::<u32>("cacheable").await.unwrap().unwrap_or_default() + 1;
                visits.set("cacheable", &count).await.unwrap();
                let headers = Fields::from_list(&[("cache-control".to_owned(), b"max-age=600".to_vec())]).unwrap();
                Ok(respond_with(headers, 200, format!("computed {count}").into()))
            }
            ["hold", name] => {
                forget(Lock::open(name, LockOptions::default()).unwrap().acquire().await.unwrap());
                Ok(respond(200, b"held".to_vec()))
            }
            ["wait", name] => {
                drop(Lock::open(name, LockOptions::default()).unwrap().acquire().await.unwrap());
                Ok(respond(200, b"waited".to_vec()))
            }
            // Takes a lock, and then never responds.
            ["stall", name] => match Lock::open(name, LockOptions::default()).unwrap().acquire().await {
                Ok(guard) => {
                    drop(guard);
                    wasip3::clocks::monotonic_clock::wait_for(u64::from(u32::MAX) * 1_000).await;
                    Ok(respond(200, Vec::new()))
                }
                Err(why) => Ok(respond(503, why.to_string().into())),
            },
            // Forwards what came in to another host, and answers with its answer.
            ["fetch", scheme, authority, timeout] => {
                let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
                let options = RequestOptions::new();
                options.set_connect_timeout(Some(timeout.parse::<u64>().unwrap() * 1_000_000)).unwrap();
                let headers = Fields::from_list(&request.get_headers().copy_all()).unwrap();
                let (outgoing, _sent) = Request::new(headers, None, trailers, Some(options));
                outgoing.set_scheme(Some(&if scheme == "https" { Scheme::Https } else { Scheme::Http })).unwrap();
                outgoing.set_authority(Some(authority)).unwrap();
                outgoing.set_path_with_query(Some("/there")).unwrap();
                let response = match client::send(outgoing).await {
                    Ok(response) => response,
                    Err(why) => return Ok(respond(502, format!("{why:?}").into())),
                };
                let (_done, until) = wit_future::new(|| Ok(()));
                let (body, _trailers) = Response::consume_body(response, until);
                Ok(respond(200, body.collect().await))
            }
            // Ends the whole instance after the response.
            ["relay"] => {
                Ok(respond(200, relay::relay(&request.get_headers()).await.unwrap_or_else(|why| format!("{why:?}")).into()))
            }
            ["exit-later", size] => {
                let (mut body, contents) = wit_stream::new();
                let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
                let text = vec![b'x'; size.parse().unwrap()];
                wit_bindgen::spawn_local(async move {
                    body.write_all(text).await;
                    drop(body);
                    std::process::exit(0);
                });
                Ok(Response::new(Fields::new(), Some(contents), trailers).0)
            }
            ["served"] => Ok(respond(200, (SERVED.fetch_add(1, Relaxed) + 1).to_string().into())),
            ["keep-request"] => {
                forget(request);
                Ok(respond(200, b"kept".to_vec()))
            }
            ["keep-response"] => {
                let (body, contents) = wit_stream::new();
                let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
                forget(body);
                Ok(Response::new(Fields::new(), Some(contents), trailers).0)
            }
            // Waits for a lock after the response.
            ["wait-later", name] => {
                let lock = Lock::open(name, LockOptions::default()).unwrap();
                wit_bindgen::spawn_local(async move { drop(lock.acquire().await) });
                Ok(respond(200, b"later".to_vec()))
            }
            // Waits for a lock, and answers until the client leaves.
            ["bill", gate, customer] => {
                let acquire = async |name: &str| Lock::open(name, LockOptions::default()).unwrap().acquire().await.unwrap();
                let (serving, customer) = (acquire(&format!("serving-{customer}")).await, customer.to_owned());
                acquire(gate).await.release().await.unwrap();
                let ((mut body, contents), (_no_trailers, trailers)) = (wit_stream::new(), wit_future::new(|| Ok(None)));
                wit_bindgen::spawn_local(async move {
                    while body.write_all(vec![b'x'; 4096]).await.is_empty() {}
                    let billing = acquire(&customer).await;
                    Cache::open("visits").unwrap().set(&customer, &1).await.unwrap();
                    drop((billing, serving));
                });
                Ok(Response::new(Fields::new(), Some(contents), trailers).0)
            }
            // Responds at once, and then computes for this many steps.
            ["export", steps] => {
                let steps: u64 = steps.parse().unwrap();
                let ((mut body, contents), (_no_trailers, trailers)) = (wit_stream::new(), wit_future::new(|| Ok(None)));
                wit_bindgen::spawn_local(async move {
                    body.write_all(b"first ".to_vec()).await;
                    (0..steps).for_each(|step| _ = std::hint::black_box(step));
                    body.write_all(b"last".to_vec()).await;
                });
                Ok(Response::new(Fields::new(), Some(contents), trailers).0)
            }
            // Tests change these bytes in the file, so the optimiser has to keep them together.
            ["build"] => Ok(respond(200, std::hint::black_box(b"build 1").to_vec())),
            ["loop"] => loop {
                std::hint::black_box(());
            },
            ["trap"] => panic!("on purpose"),
            ["trap-later"] => {
                let (mut body, contents) = wit_stream::new();
                let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
                wit_bindgen::spawn_local(async move {
                    body.write_all(b"the beginning".to_vec()).await;
                    panic!("on purpose");
                });
                Ok(Response::new(Fields::new(), Some(contents), trailers).0)
            }
            ["refuse"] => Err(ErrorCode::InternalError(Some("on purpose".to_owned()))),
            _ => Ok(respond(404, Vec::new())),
        }
    }
}

fn respond(status: u16, text: Vec<u8>) -> Response {
    respond_with(Fields::new(), status, text)
}

fn respond_with(headers: Fields, status: u16, text: Vec<u8>) -> Response {
    let (mut body, contents) = wit_stream::new();
    let (_no_trailers, trailers) = wit_future::new(|| Ok(None));
    let (response, _sent) = Response::new(headers, Some(contents), trailers);
    response.set_status_code(status).unwrap();
    wit_bindgen::spawn_local(async move {
        body.write_all(text).await;
    });
    response
}
