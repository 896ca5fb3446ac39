//! Finds what `docker login` or `oras login` has stored, in `config.json` or with a helper program.
//!
//! No error repeats a value of the file or the output of a helper, because both can contain secrets.

use std::env;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bellwether::oci::Login;
use serde_json::{Deserializer, Value};

/// The most bytes of the file, and of a helper's answer.
const MAX_SIZE: u64 = 16 << 20;

/// Docker stores the login for Docker Hub under this key.
const HUB: &str = "https://index.docker.io/v1/";

pub(super) fn login(host: &str) -> io::Result<Option<Login>> {
    let folder = env::var_os("DOCKER_CONFIG").filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let Some(folder) = folder.or_else(|| Some(env::home_dir()?.join(".docker"))) else { return Ok(None) };
    let path = folder.join("config.json");
    let found = read_config(&path).and_then(|config| find(&config, host));
    found.map_err(|why| io::Error::other(format!("{}: {why}", path.display())))
}

fn read_config(path: &Path) -> Result<Value, String> {
    match File::open(path).and_then(read) {
        Ok(bytes) => parse(&bytes),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(Value::Null),
        Err(why) => Err(why.to_string()),
    }
}

/// In Docker's order: the registry's own helper, the helper of all registries, the file.
fn find(config: &Value, host: &str) -> Result<Option<Login>, String> {
    let server = if host_of(host) == host_of(HUB) { HUB } else { host };
    for (key, helper) in entries(config, "credHelpers", server)? {
        // Docker ignores other spellings here, and uses the next source.
        if [server, host].iter().any(|name| key.eq_ignore_ascii_case(name))
            && let Some(helper) = helper.as_str().filter(|helper| !helper.is_empty())
        {
            return ask_helper(helper, server);
        }
    }
    let stored = match text(config, "credsStore")? {
        "" => Ok(None),
        helper => ask_helper(helper, server),
    };
    // A file that is copied into a container often names a helper that is not there.
    if !matches!(stored, Ok(Some(_))) {
        for (_, entry) in entries(config, "auths", server)? {
            if let Some(login) = of_entry(entry).map_err(|why| format!("the entry of {host} is malformed, as {why}"))? {
                return Ok(Some(login));
            }
        }
    }
    stored
}

/// The entries of a table that are for this server, the exact key first. Faults of other entries do not matter.
fn entries<'a>(config: &'a Value, table: &str, server: &str) -> Result<Vec<(&'a String, &'a Value)>, String> {
    let Some(found) = field(config, table)? else { return Ok(Vec::new()) };
    let all = found.as_object().ok_or_else(|| format!("`{table}` is no JSON object"))?;
    let mut entries: Vec<_> = all.iter().filter(|(key, _)| host_of(key).eq_ignore_ascii_case(host_of(server))).collect();
    entries.sort_by_key(|(key, _)| *key != server);
    Ok(entries)
}

/// Older tools write a URL as the key.
fn host_of(key: &str) -> &str {
    let address = key.strip_prefix("https://").or_else(|| key.strip_prefix("http://")).unwrap_or(key);
    match address.split('/').next().unwrap_or_default() {
        "index.docker.io" | "registry-1.docker.io" => "docker.io",
        host => host,
    }
}

fn of_entry(entry: &Value) -> Result<Option<Login>, String> {
    let login = match text(entry, "auth")? {
        "" => Login::new(text(entry, "username")?, text(entry, "password")?),
        auth => decode(auth).ok_or("`auth` is not USER:PASSWORD in base64")?,
    };
    let login = login.identity_token(text(entry, "identitytoken")?).registry_token(text(entry, "registrytoken")?);
    Ok(unless_empty(login))
}

fn decode(auth: &str) -> Option<Login> {
    // The program `base64` breaks long lines.
    let bytes = STANDARD_NO_PAD.decode(auth.replace(['\r', '\n'], "").trim_end_matches('=')).ok()?;
    str::from_utf8(&bytes).ok()?.split_once(':').map(|(user, password)| Login::new(user, password))
}

fn ask_helper(name: &str, server: &str) -> Result<Option<Login>, String> {
    let program = format!("docker-credential-{name}");
    let unusable = |why: io::Error| match why.kind() {
        ErrorKind::NotFound => format!("its helper {program} is not found in PATH"),
        _ => format!("its helper {program} cannot be used: {why}"),
    };
    let mut command = Command::new(&program);
    let mut helper =
        command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().map_err(unusable)?;
    if let Some(mut stdin) = helper.stdin.take() {
        // A helper for one registry may answer without reading.
        let _ = stdin.write_all(server.as_bytes());
    }
    let printed = helper.stdout.take().map(read).transpose();
    let (status, printed) = (helper.wait().map_err(unusable)?, printed.map_err(unusable)?.unwrap_or_default());
    let fails = |how: &str| format!("its helper {how}, see `echo {server} | {program} get`");
    if status.success() {
        parse(&printed).and_then(|answer| of_answer(&answer)).map_err(|_| fails("prints a malformed answer"))
    } else if String::from_utf8_lossy(&printed).contains("credentials not found") {
        Ok(None)
    } else {
        Err(fails(&format!("fails with {status}")))
    }
}

fn of_answer(answer: &Value) -> Result<Option<Login>, String> {
    Ok(unless_empty(match (text(answer, "Username")?, text(answer, "Secret")?) {
        ("<token>", token) => Login::default().identity_token(token),
        (user, password) => Login::new(user, password),
    }))
}

fn unless_empty(login: Login) -> Option<Login> {
    (login != Login::default()).then_some(login)
}

fn read(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(MAX_SIZE + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_SIZE { Err(io::Error::other("it has more than 16 MiB")) } else { Ok(bytes) }
}

/// Docker ignores what follows the first value.
fn parse(bytes: &[u8]) -> Result<Value, String> {
    let text = bellwether::text::decode(bytes).map_err(|why| why.to_string())?;
    let first = Deserializer::from_str(&text).into_iter().next();
    first.unwrap_or_else(|| Err(serde::de::Error::custom("it is empty"))).map_err(|why| format!("invalid JSON: {why}"))
}

/// As Go reads JSON: the case of a name does not matter, and `null` is the same as nothing.
fn field<'a>(object: &'a Value, name: &str) -> Result<Option<&'a Value>, String> {
    match object {
        Value::Object(all) => Ok(all.iter().find(|(key, it)| key.eq_ignore_ascii_case(name) && !it.is_null()).map(|(_, it)| it)),
        Value::Null => Ok(None),
        _ => Err("it is no JSON object".to_owned()),
    }
}

fn text<'a>(object: &'a Value, name: &str) -> Result<&'a str, String> {
    field(object, name)?.map_or(Some(""), Value::as_str).ok_or_else(|| format!("`{name}` is no text"))
}
