//! The layout of a component in a registry, as the CNCF's "Wasm OCI Artifact layout" has it: a manifest with one layer.

use serde::Deserialize;
use serde_json::json;

use super::reference::parse_digest;
use crate::component_info::{ComponentDigest, ComponentInfo};
use crate::error::RegistryFault;

pub(super) const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// Registries answer "not found" for a type that is not accepted, which would hide what the reference names.
pub(super) const ACCEPTED: [&str; 4] = [
    MANIFEST,
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
];

const CONFIG: &str = "application/vnd.wasm.config.v0+json";
const LAYER: &str = "application/wasm";

/// What tools wrote before there was a common layout.
const OLDER_LAYERS: [&str; 2] =
    ["application/vnd.module.wasm.content.layer.v1+wasm", "application/vnd.wasm.content.layer.v1+wasm"];

/// The most bytes of a manifest, which is what registries have to accept.
pub(super) const MAX_MANIFEST: u64 = 4 << 20;

/// The component that a manifest names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Layer {
    pub(super) digest: ComponentDigest,
    pub(super) size: u64,
}

#[derive(Deserialize)]
struct Manifest {
    layers: Vec<Descriptor>,
}

/// It leaves out `urls`, by which the author of a manifest could send the download anywhere.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    media_type: String,
    digest: String,
    size: u64,
}

/// An index lists manifests, usually one for each platform.
#[derive(Deserialize)]
struct Index {
    manifests: Vec<IndexEntry>,
}

#[derive(Deserialize)]
struct IndexEntry {
    digest: String,
    platform: Option<Platform>,
    #[serde(rename = "artifactType")]
    artifact_type: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Platform {
    architecture: String,
    os: String,
}

/// What a manifest or an index leads to.
pub(super) enum Content {
    Component(Layer),
    Manifest(ComponentDigest),
}

impl Content {
    pub(super) fn of(manifest: &[u8]) -> Result<Self, RegistryFault> {
        let Ok(Index { manifests }) = serde_json::from_slice(manifest) else { return Layer::of(manifest).map(Self::Component) };
        // Among equal entries, the specification chooses the first.
        let best = manifests.iter().filter_map(|entry| Some((entry.rank()?, parse_digest(&entry.digest)?))).min_by_key(|it| it.0);
        let (_, digest) = best.ok_or_else(|| RegistryFault::NoComponent("its index has no manifest for wasm".to_owned()))?;
        Ok(Self::Manifest(digest))
    }
}

impl IndexEntry {
    /// The lowest is the most likely to be a component. `None` for containers and their attestations.
    fn rank(&self) -> Option<u8> {
        match &self.platform {
            Some(platform) if !platform.architecture.starts_with("wasm") => None,
            Some(platform) if ["wasip2", "wasip3"].contains(&&*platform.os) => Some(0),
            Some(_) => Some(1),
            None if self.artifact_type.as_ref().is_some_and(|kind| kind.contains("wasm")) => Some(2),
            None => Some(3),
        }
    }
}

impl Layer {
    fn of(manifest: &[u8]) -> Result<Self, RegistryFault> {
        let refuse = |why: &str| RegistryFault::NoComponent(why.to_owned());
        if manifest.len() as u64 > MAX_MANIFEST {
            return Err(refuse("its manifest has more than 4 MiB"));
        }
        let Manifest { layers } = serde_json::from_slice(manifest).map_err(|_| refuse("it has no manifest with layers"))?;
        let mut components =
            layers.iter().filter(|layer| layer.media_type == LAYER || OLDER_LAYERS.contains(&&*layer.media_type));
        match (components.next(), components.next()) {
            (Some(layer), None) => {
                let digest = parse_digest(&layer.digest).ok_or_else(|| refuse("the digest of its layer is no SHA-256"))?;
                Ok(Self { digest, size: layer.size })
            }
            (Some(_), Some(_)) => Err(refuse("it has several layers of the type application/wasm")),
            (None, _) => Err(refuse("it has no layer of the type application/wasm")),
        }
    }
}

/// The configuration and the manifest of a component. `name` is that of the file which other tools write it to.
pub(super) fn describe(name: &str, layer: Layer, info: &ComponentInfo) -> (Vec<u8>, Vec<u8>) {
    let digest = format!("sha256:{}", layer.digest);
    let config = json!({
        // Other tools need a time. With a fixed one, the same component always gets the same manifest.
        "created": "1970-01-01T00:00:00Z",
        "architecture": "wasm",
        "os": "wasip2",
        "layerDigests": [digest],
        "component": { "exports": info.exports().collect::<Vec<_>>(), "imports": info.imports().collect::<Vec<_>>() },
    });
    let config = config.to_string().into_bytes();
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": { "mediaType": CONFIG, "digest": format!("sha256:{}", ComponentDigest::of(&config)), "size": config.len() },
        "layers": [{
            "mediaType": LAYER,
            "digest": digest,
            "size": layer.size,
            "annotations": { "org.opencontainers.image.title": format!("{name}.wasm") },
        }],
    });
    (config, manifest.to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_has_a_limit_on_its_size() {
        let layer = json!({ "mediaType": LAYER, "digest": format!("sha256:{}", ComponentDigest::of(b"")), "size": 7 });
        let of = |spaces| Layer::of((json!({ "layers": [layer] }).to_string() + &" ".repeat(spaces)).as_bytes());
        assert!(of(4_190_000).is_ok() && matches!(of(40_000_000), Err(RegistryFault::NoComponent(why)) if why.contains("4 MiB")));
    }

    #[test]
    fn manifest_needs_exactly_one_component() {
        let digest = ComponentDigest::of(b"");
        let of = |types: &[&str]| {
            let layer = |of| json!({ "mediaType": of, "digest": format!("sha256:{digest}"), "size": 7 });
            Layer::of(json!({ "layers": types.iter().map(layer).collect::<Vec<_>>() }).to_string().as_bytes())
        };
        for types in [&[LAYER][..], &[OLDER_LAYERS[0]], &["text/markdown", LAYER]] {
            assert_eq!(of(types), Ok(Layer { digest, size: 7 }));
        }
        for refused in
            [of(&[]), of(&[LAYER, LAYER]), of(&["application/x-tar"]), Layer::of(b"{\"manifests\":[]}"), Layer::of(b"<")]
        {
            assert!(matches!(refused, Err(RegistryFault::NoComponent(_))), "{refused:?}");
        }
    }
}
