//! The requests of the admin API, as `openapi.json` describes them.

use std::sync::Arc;
use std::time::Duration;

use bellwether::error::{Error, Limit};
use bellwether::oci::Reference;
use bellwether::printable::{MAX_TEXT, short_line};
use bellwether::runtime::{ComponentSource, FetchedComponent, Wasm};
use bellwether::{Caches, Prefix};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body::Body;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::changes::StageChoices;
use super::uploads::Turn;
use super::{Admin, DOCUMENT, MAX_NAME, is_name};
use crate::failure::{Failure, status};
use crate::output;
use crate::serve::request_record::AnyBody;
use crate::serve::routes::boxed;

/// The largest body in JSON.
const MAX_JSON: u64 = 64 << 10;

/// How long a body can take to arrive.
const UPLOAD_TIME: Duration = Duration::from_mins(5);

/// The most tokens of a tenant, and their lengths. The folder has their digests, from which a short token could be guessed.
const MAX_TOKENS: usize = 16;
const TOKEN_LENGTH: std::ops::RangeInclusive<usize> = 16..=512;

/// Why a request has changed nothing.
pub(super) struct Refusal {
    status: StatusCode,
    detail: String,
    /// The methods of the path, if the request has another.
    allow: Option<&'static str>,
}

/// What a request asks for.
enum Operation {
    List,
    Show,
    PutTenant(TenantBody),
    RemoveTenant { deletes_data: bool },
    PutPlugin(String, Upload),
    RemovePlugin(String),
    PutStage(String, Upload, StageChoices),
    RemoveStage(String),
    Invalidate(InvalidateBody),
    DeleteKey(DeleteKeyBody),
}

enum Upload {
    Build(Bytes),
    Reference(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TenantBody {
    plan: String,
    tokens: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReferenceBody {
    reference: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct InvalidateBody {
    cache: String,
    tag: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteKeyBody {
    cache: String,
    key: String,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into(), allow: None }
    }

    fn bad(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    /// A build that is refused, or that cannot be tried now.
    pub(super) fn of_build(why: &Failure) -> Self {
        match why.status() {
            status::UNUSABLE | status::USAGE | status::NOT_FOUND => Self::new(StatusCode::UNPROCESSABLE_ENTITY, why.to_string()),
            _ => why.clone().into(),
        }
    }

    fn into_response(self) -> Response<AnyBody> {
        let kind = match self.status.as_u16() {
            404 => "not-found",
            409 => "conflict",
            422 => "bad-build",
            429 => "refused",
            500.. => "failed",
            _ => "bad-request",
        };
        let (title, detail) = (self.status.canonical_reason(), short_line(&self.detail, 2 * MAX_TEXT));
        let problem =
            json!({ "type": format!("urn:bellwether:{kind}"), "title": title, "status": self.status.as_u16(), "detail": detail });
        let mut response = response(self.status, Some(("application/problem+json", problem.to_string().into())));
        response.headers_mut().extend(self.allow.map(|methods| (header::ALLOW, HeaderValue::from_static(methods))));
        response
    }
}

impl From<Failure> for Refusal {
    fn from(why: Failure) -> Self {
        let status = match why.status() {
            status::USAGE => StatusCode::BAD_REQUEST,
            status::NOT_FOUND => StatusCode::NOT_FOUND,
            status::CONFIG | status::DENIED | status::LIMIT | status::STAGE => StatusCode::CONFLICT,
            status::UNAVAILABLE => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, why.to_string())
    }
}

fn response(status: StatusCode, content: Option<(&'static str, Bytes)>) -> Response<AnyBody> {
    let (media_type, body) = content.unzip();
    let mut response = Response::new(Full::new(body.unwrap_or_default()).map_err(|never| match never {}).boxed_unsync());
    response.headers_mut().extend(media_type.map(|name| (header::CONTENT_TYPE, HeaderValue::from_static(name))));
    *response.status_mut() = status;
    response
}

impl Admin {
    pub(in crate::serve) async fn answer<B>(self: &Arc<Self>, mut request: Request<B>) -> Response<AnyBody>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
    {
        if let Some(refusal) = self.context().settings.access.refusal(&mut request) {
            return boxed(refusal);
        }
        if request.uri().path() == "/openapi.json" && request.method() == http::Method::GET {
            return response(StatusCode::OK, Some(("application/json", DOCUMENT.into())));
        }
        let answer = async {
            let (mut turn, admin) = (None, Arc::clone(self));
            let (id, operation) = self.read(request, &mut turn).await?;
            // On a task, so that a client that leaves cannot stop a change halfway.
            let performing = tokio::spawn(async move { (Box::pin(admin.perform(&id, operation)).await, turn).0 });
            performing.await.map_err(|why| Failure::system("the request has crashed", &why))?
        };
        match answer.await {
            Ok(Some(json)) => response(StatusCode::OK, Some(("application/json", json.to_string().into()))),
            Ok(None) => response(StatusCode::NO_CONTENT, None),
            Err(refusal) => {
                if refusal.status.is_server_error() {
                    output::warn(&format!("a request to the admin API has failed: {}", refusal.detail));
                }
                refusal.into_response()
            }
        }
    }

    /// The id of the tenant, and what to do. An upload takes the `turn`.
    async fn read<B>(&self, request: Request<B>, turn: &mut Option<Turn>) -> Result<(String, Operation), Refusal>
    where
        B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
    {
        let (head, body) = request.into_parts();
        let path: Vec<_> = head.uri.path().split('/').skip(1).map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
        let path: Vec<_> = path.iter().map(AsRef::as_ref).collect();
        let (allow, id, name) = match path[..] {
            ["tenants"] => ("GET", None, None),
            ["tenants", id] => ("GET, PUT, DELETE", Some(id), None),
            ["tenants", id, "plugins" | "stages", name] => ("PUT, DELETE", Some(id), Some(name)),
            // A path of its own, because generated clients take only one type of body.
            ["tenants", id, "plugins" | "stages", name, "reference"] => ("PUT", Some(id), Some(name)),
            ["tenants", id, "invalidate" | "delete-key"] => ("POST", Some(id), None),
            _ => return Err(Refusal::new(StatusCode::NOT_FOUND, "the admin API has no such path: see `/openapi.json`")),
        };
        if allow.split(", ").all(|method| method != head.method) {
            return Err(Refusal {
                allow: Some(allow),
                ..Refusal::new(StatusCode::METHOD_NOT_ALLOWED, format!("this path takes {allow}"))
            });
        }
        if let Some(wrong) = id.into_iter().chain(name).find(|name| !is_name(name)) {
            let why = format!(
                "is no name: use up to {MAX_NAME} ASCII letters, digits, `.`, `_` and `-`, and begin with a letter or a digit"
            );
            return Err(Refusal::bad(format!("{:?} {why}", short_line(wrong, MAX_NAME))));
        }
        let (id, name) = (id.unwrap_or_default().to_owned(), name.unwrap_or_default().to_owned());
        let mut query = Query::of(&head);
        let operation = match (head.method.as_str(), path.get(2).copied()) {
            ("GET", _) if id.is_empty() => Operation::List,
            ("GET", _) => Operation::Show,
            ("PUT", None) => Operation::PutTenant(json_body(&head, body).await?),
            ("DELETE", None) => Operation::RemoveTenant { deletes_data: query.truth("delete_data")? == Some(true) },
            ("PUT", Some(kind)) => {
                let options = if kind == "stages" {
                    Some(StageChoices { format: query.text("format")?, by_default: query.truth("by_default")? })
                } else {
                    None
                };
                query.check_rest()?;
                *turn = Some(self.uploads.turn(&self.find(&id)?.uploads).await?);
                let upload = if path.get(4).is_some() {
                    Upload::Reference(json_body::<ReferenceBody, _>(&head, body).await?.reference)
                } else {
                    Upload::Build(whole_body(&head, body, self.context().shared.runtime.max_component_size()).await?)
                };
                match options {
                    Some(options) => Operation::PutStage(name, upload, options),
                    None => Operation::PutPlugin(name, upload),
                }
            }
            ("DELETE", Some("plugins")) => Operation::RemovePlugin(name),
            ("DELETE", _) => Operation::RemoveStage(name),
            (_, Some("invalidate")) => Operation::Invalidate(json_body(&head, body).await?),
            _ => Operation::DeleteKey(json_body(&head, body).await?),
        };
        query.check_rest().map(|()| (id, operation))
    }

    async fn perform(self: &Arc<Self>, id: &str, operation: Operation) -> Result<Option<Value>, Refusal> {
        Ok(Some(match operation {
            Operation::List => json!({ "tenants": self.all().iter().filter_map(|tenant| tenant.show()).collect::<Vec<_>>() }),
            Operation::Show => self.show(id)?,
            Operation::PutTenant(TenantBody { plan, tokens }) => {
                let is_token =
                    |token: &String| TOKEN_LENGTH.contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic());
                if tokens.as_ref().is_some_and(|tokens| tokens.len() > MAX_TOKENS || !tokens.iter().all(is_token)) {
                    let (least, most) = (TOKEN_LENGTH.start(), TOKEN_LENGTH.end());
                    return Err(Refusal::bad(format!(
                        "give at most {MAX_TOKENS} tokens, each of {least} to {most} visible characters of ASCII"
                    )));
                }
                self.put_tenant(id, plan, tokens).await?
            }
            Operation::RemoveTenant { deletes_data } => self.remove_tenant(id, deletes_data).await?,
            Operation::PutPlugin(name, upload) => self.put_plugin(id, &name, self.fetch(id, &name, upload).await?).await?,
            Operation::PutStage(name, upload, options) => {
                return self.set_stage(id, &name, Some((options, self.fetch(id, &name, upload).await?))).await;
            }
            Operation::RemovePlugin(name) => return self.remove_plugin(id, &name).await.map(|()| None),
            Operation::RemoveStage(name) => return self.set_stage(id, &name, None).await,
            Operation::Invalidate(InvalidateBody { cache, tag }) => {
                let cache = self.caches(id, false)?.cache(&cache).open().map_err(of_store)?;
                json!({ "found": cache.invalidate_tag(&tag).await.map_err(of_store)? })
            }
            Operation::DeleteKey(DeleteKeyBody { cache, key }) => {
                let cache = self.caches(id, true)?.cache(&cache).open().map_err(of_store)?;
                json!({ "found": cache.delete(key.as_str()).await.map_err(of_store)? })
            }
        }))
    }

    /// The tenant's caches without its quotas, because a spent quota must not keep an outdated value. Only the tenant's own handle has
    /// its stages, of which an identity can decide the key of an entry.
    fn caches(&self, id: &str, needs_stages: bool) -> Result<Caches, Refusal> {
        let tenant = self.find(id)?;
        let (handle, has_stages) =
            (tenant.handle()?, tenant.record().is_some_and(|it| it.stages.values().any(|stage| stage.by_default)));
        Ok(if needs_stages && has_stages {
            handle.caches()
        } else {
            self.context().shared.runtime.caches().with_prefix(Prefix::clone(handle.prefix()))
        })
    }

    /// A reference can only name a registry that the configuration has.
    async fn fetch(&self, id: &str, name: &str, upload: Upload) -> Result<FetchedComponent, Refusal> {
        let context = self.context();
        let source = match upload {
            Upload::Build(bytes) => ComponentSource::from(Wasm::named(format!("{id}/{name}"), bytes)),
            Upload::Reference(text) => {
                let refuse = |why: String| Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, why);
                let reference = text.parse::<Reference>().map_err(|why| refuse(why.to_string()))?;
                let registries = context.settings.plans.values().next().map_or_default(|plan| plan.registries.clone());
                if registries.listed().all(|host| host != reference.registry()) {
                    return Err(refuse(format!("the configuration has no table `[registries.{:?}]`", reference.registry())));
                }
                ComponentSource::from(std::path::PathBuf::from(reference.to_string()))
                    .registries(registries.allow_unlisted(false))
            }
        };
        context.shared.runtime.fetch(source).await.map_err(|why| match why {
            Error::Unavailable(_) => Failure::from(why).into(),
            why => Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, why.to_string()),
        })
    }
}

fn of_store(why: Error) -> Refusal {
    if matches!(why, Error::Limit(Limit::Size { .. })) { Refusal::bad(why.to_string()) } else { Failure::from(why).into() }
}

/// The parameters that have not been read yet.
struct Query(Vec<(String, String)>);

impl Query {
    fn of(head: &Parts) -> Self {
        Self(form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect())
    }

    fn text(&mut self, name: &str) -> Result<Option<String>, Refusal> {
        let mut values: Vec<_> = self.0.extract_if(.., |(other, _)| other == name).map(|(_, value)| value).collect();
        match (values.pop(), values.is_empty()) {
            (Some(value), is_only) if !is_only || !is_name(&value) => {
                Err(Refusal::bad(format!("`{name}` has to be one short word")))
            }
            (value, _) => Ok(value),
        }
    }

    fn truth(&mut self, name: &str) -> Result<Option<bool>, Refusal> {
        self.text(name)?.map(|text| text.parse().map_err(|_| Refusal::bad(format!("`{name}` is `true` or `false`")))).transpose()
    }

    /// A misspelt `delete_data` must not look as if it had worked.
    fn check_rest(&self) -> Result<(), Refusal> {
        self.0.first().map_or(Ok(()), |(name, _)| Err(Refusal::bad(format!("this request has no parameter {name:?}"))))
    }
}

async fn json_body<T: DeserializeOwned, B>(head: &Parts, body: B) -> Result<T, Refusal>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let essence = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    if !essence.is_some_and(|essence| essence.trim().eq_ignore_ascii_case("application/json")) {
        return Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "this request needs `Content-Type: application/json`"));
    }
    let text = whole_body(head, body, MAX_JSON).await?;
    // As an object first, because serde would also take an array with the fields in their order.
    let object = serde_json::from_slice::<serde_json::Map<_, _>>(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text));
    object.and_then(|object| T::deserialize(object)).map_err(|why| Refusal::bad(format!("the body is wrong: {why}")))
}

async fn whole_body<B>(head: &Parts, body: B, max: u64) -> Result<Bytes, Refusal>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let too_large = || Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body is over {max} bytes"));
    if head.headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
        return Err(Refusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "a body cannot be compressed: leave out `Content-Encoding`",
        ));
    }
    if body.size_hint().lower() > max {
        return Err(too_large());
    }
    match tokio::time::timeout(UPLOAD_TIME, Limited::new(body, usize::try_from(max).unwrap_or(usize::MAX)).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(why)) if why.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(_)) => Err(Refusal::bad("the request broke off")),
        Err(_) => Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, format!("the body took longer than {UPLOAD_TIME:?}"))),
    }
}
