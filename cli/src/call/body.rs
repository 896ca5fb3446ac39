//! A call whose arguments are the JSON body of a request to `serve`. So a call that has failed there can be repeated here.

use std::path::Path;
use std::sync::Arc;

use bellwether::runtime::{AnyWorld, DynamicCallError, Plugin, PluginFunction};
use wit_bindgen_core::wit_parser::TypeDefKind;

use crate::api::Api;
use crate::entry::read_stdin;
use crate::failure::{Failure, status};
use crate::openapi::Side;
use crate::output;
use crate::world::World;

pub(super) struct BodyCall {
    functions: Arc<[Arc<PluginFunction>]>,
    name: String,
    returns_result: bool,
    body: Vec<u8>,
}

impl BodyCall {
    /// `world` names the function and its parameters. `given` is JSON, `@FILE`, or `@-` for stdin.
    pub(super) async fn new(world: &World, calls: &[String], given: &str) -> Result<Self, Failure> {
        let functions = Api::of_platform(world, Side::Exports)
            .map_err(|why| Failure::new(status::UNUSABLE, format!("the plugin {why}")))?
            .functions;
        let name = if let [name] = calls { name.trim_start_matches('/') } else { "" };
        if functions.iter().all(|function| function.name() != name) {
            let names = functions.iter().map(|function| function.name()).collect::<Vec<_>>().join(", ");
            return Err(Failure::usage(format!("--body needs the name of one function, without arguments: {names}")));
        }
        let function = super::invocation::find(&world.functions(world.exports()), name)?;
        let result = function.and_then(|function| world.kind(function.wit.result?));
        let body = match given.strip_prefix('@') {
            None => given.into(),
            Some("-") => read_stdin().await?,
            Some(file) => bellwether::limited_read::text_file(Path::new(file))
                .map_err(|why| Failure::new(status::NO_INPUT, format!("cannot read {file}: {why}")))?,
        };
        Ok(Self { functions, name: name.to_owned(), returns_result: matches!(result, Some(TypeDefKind::Result(_))), body })
    }

    /// Prints the body of the answer, and returns the exit status.
    pub(super) async fn make(self, plugin: &Plugin<AnyWorld>) -> Result<u8, Failure> {
        let json = plugin.call_json_with(Some(&self.functions), &self.name, self.body).await.map_err(failure)?;
        let is_err = self.returns_result && json.starts_with(r#"{"err""#);
        output::json_text(json).map(|()| if is_err { status::ABSENT } else { 0 })
    }
}

pub(super) fn failure(why: DynamicCallError) -> Failure {
    match why {
        DynamicCallError::Guest(why) => why.into(),
        DynamicCallError::Argument { .. } => Failure::usage(why.to_string()),
        DynamicCallError::ArgumentsTooLarge(_) | DynamicCallError::ResultTooLarge(_) => {
            Failure::new(status::LIMIT, why.to_string())
        }
        why => Failure::new(status::UNUSABLE, why.to_string()),
    }
}
