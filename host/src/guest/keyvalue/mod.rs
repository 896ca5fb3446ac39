//! The interfaces `wasi:keyvalue`, for components that were written for other hosts. A bucket is a cache with plain keys and values.
//!
//! Their functions are synchronous: the host suspends the guest until there is an answer. Two drafts are in use, which linkers treat as
//! different packages. They share everything here but their types.

use bytes::Bytes;
use wasmtime::component::types::{ComponentItem, Type};
use wasmtime::component::{Component, Linker, Resource};

use self::draft2::wasi::keyvalue::atomics::CasError;
use super::cache::ITEM_OVERHEAD;
use super::call::{Call, Entry};
use super::convert::Failure;
use super::grant::Grant;
use super::rights::Granted;
use super::view::{BellwetherCtxView, BellwetherView, HasBellwether};
use crate::cache::contract::{self, GetOptions, WriteOptions};
use crate::cache::{Cache, KeyPage};
use crate::cbor;
use crate::error::{Denied, Error, Invalid};

/// A bucket in the guest's table. It has a type of its own, so that it is never taken for a cache of `bellwether:core`.
pub type BucketEntry = Entry<Bucket>;

/// A value that is to be replaced unless it changes, in the guest's table.
pub type CasEntry = Entry<Cas>;

#[derive(Debug)]
pub struct Bucket(Cache);

/// A value that is to be replaced unless it changes.
#[derive(Debug)]
pub struct Cas {
    bucket: Cache,
    key: String,
    seen: Option<Bytes>,
}

impl Granted for Bucket {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.0.check(grant)
    }
}

impl Granted for Cas {
    fn check(&self, grant: &Grant) -> Result<(), Denied> {
        self.bucket.check(grant)
    }
}

/// The bucket that guests mean by an empty name, as those for `wasmtime` do.
const DEFAULT: &str = "default";

const BATCH: &str = "wasi:keyvalue/batch@0.2.0-draft2";

/// Adds both drafts to a linker.
pub(super) fn add_to_linker<T: BellwetherView + 'static>(linker: &mut Linker<T>) -> wasmtime::Result<()> {
    use self::draft::wasi::keyvalue as older;
    use self::draft2::wasi::keyvalue as newer;

    older::store::add_to_linker::<T, HasBellwether>(linker, T::bellwether)?;
    older::atomics::add_to_linker::<T, HasBellwether>(linker, T::bellwether)?;
    older::batch::add_to_linker::<T, HasBellwether>(linker, T::bellwether)?;
    newer::store::add_to_linker::<T, HasBellwether>(linker, T::bellwether)?;
    newer::atomics::add_to_linker::<T, HasBellwether>(linker, T::bellwether)?;
    newer::batch::add_to_linker::<T, HasBellwether>(linker, T::bellwether)
}

/// Whether a component's `get-many` returns every key, as that of Spin does.
pub(crate) fn expects_spin_batch(component: &Component) -> bool {
    matches!(item_of_get_many(component), Some(Type::Tuple(_)))
}

/// A copy of the linker with Spin's `get-many`. The draft has changed this type without a new version, so one linker cannot have both.
pub(crate) fn with_spin_batch<T: BellwetherView + 'static>(linker: &Linker<T>) -> wasmtime::Result<Linker<T>> {
    use self::draft2::wasi::keyvalue::store::Host as _;

    let mut linker = linker.clone();
    let mut batch = linker.allow_shadowing(true).instance(BATCH)?;
    batch.func_wrap_async("get-many", |mut store, (bucket, keys): (Resource<BucketEntry>, Vec<String>)| {
        Box::new(async move {
            let mut guest = store.data_mut().bellwether();
            Ok((match guest.get_values(&bucket, keys).await {
                Ok(pairs) => Ok(pairs),
                Err(failure) => Err(guest.convert_error(failure)?),
            },))
        })
    })?;
    Ok(linker)
}

/// The type of the items that a component expects from `get-many`.
fn item_of_get_many(component: &Component) -> Option<Type> {
    let (engine, ty) = (component.engine(), component.component_type());
    let ComponentItem::ComponentInstance(batch) = ty.get_import(engine, BATCH)?.ty else { return None };
    let ComponentItem::ComponentFunc(get_many) = batch.get_export(engine, "get-many")?.ty else { return None };
    let Type::Result(result) = get_many.results().next()? else { return None };
    if let Type::List(list) = result.ok()? { Some(list.ty()) } else { None }
}

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod draft {
    wasmtime::component::bindgen!({
        path: "src/guest/keyvalue/draft.wit",
        world: "imports",
        imports: { default: async | trappable },
        with: { "wasi:keyvalue/store.bucket": crate::guest::keyvalue::BucketEntry },
        trappable_error_type: { "wasi:keyvalue/store.error" => crate::guest::convert::Failure },
    });
}

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod draft2 {
    wasmtime::component::bindgen!({
        path: "src/guest/keyvalue/draft2.wit",
        world: "imports",
        imports: { default: async | trappable },
        with: {
            "wasi:keyvalue/store.bucket": crate::guest::keyvalue::BucketEntry,
            "wasi:keyvalue/atomics.cas": crate::guest::keyvalue::CasEntry,
        },
        trappable_error_type: { "wasi:keyvalue/store.error" => crate::guest::convert::Failure },
    });
}

/// What both drafts have in common.
impl BellwetherCtxView<'_> {
    /// Begins a call whose arguments have this many bytes.
    fn begin(&mut self, this: &Resource<BucketEntry>, bytes: usize) -> Result<Call<Bucket>, Failure> {
        Call::begin(&mut self.caller(), this, bytes)
    }

    async fn increment_value(&mut self, this: &Resource<BucketEntry>, key: String, by: i64) -> Result<i64, Failure> {
        self.begin(this, key.len())?.perform_write(|bucket| async move { bucket.0.increment_in_store(&key, by).await }).await
    }

    async fn get_values(
        &mut self,
        this: &Resource<BucketEntry>,
        keys: Vec<String>,
    ) -> Result<Vec<(String, Option<Vec<u8>>)>, Failure> {
        let call = self.begin(this, sizes(keys.iter().map(String::len)))?;
        let read = call.perform(|bucket| async move {
            let values = contract::get(&bucket.0, &keys, GetOptions::default()).await?;
            Ok((keys, values))
        });
        let (keys, values) = read.await?;
        let pairs = keys.into_iter().zip(values);
        Ok(pairs
            .map(|(key, value)| Ok((key, value?.deliver().into_value().as_ref().map(plain).transpose()?)))
            .collect::<Result<_, Error>>()?)
    }

    /// Replaces a value. If it has changed, returns a handle for the next attempt.
    async fn swap_value(&mut self, this: Resource<CasEntry>, value: Vec<u8>) -> Result<Option<Resource<CasEntry>>, Failure> {
        let call = Call::last(&mut self.caller(), this, value.len())?;
        let reserved = self.reserve(1)?;
        let swap = call.perform_write(|cas| async move {
            let Cas { bucket, key, seen } = &*cas;
            if bucket.replace(key, seen.as_ref(), value.into()).await? {
                return Ok(None);
            }
            Ok(Some(Cas { seen: bucket.stored_bytes(key).await?, bucket: bucket.clone(), key: key.clone() }))
        });
        swap.await?.map(|cas| self.insert(cas, reserved)).transpose()
    }
}

/// Implements the functions that are the same in both drafts. Each has its own type for the place where a page of keys begins.
macro_rules! host {
    ($draft:ident, cursor: $cursor:ty, read: $read:expr, write: $write:expr) => {
        impl $draft::wasi::keyvalue::store::Host for BellwetherCtxView<'_> {
            async fn open(&mut self, identifier: String) -> Result<Resource<BucketEntry>, Failure> {
                let name = if identifier.is_empty() { DEFAULT } else { &identifier };
                self.ctx.check_grant(|grant| grant.cache(name))?;
                let reserved = self.reserve(1)?;
                let bucket = Bucket(self.ctx.caches.bucket(name)?);
                self.insert(bucket, reserved)
            }

            fn convert_error(&mut self, failure: Failure) -> wasmtime::Result<$draft::wasi::keyvalue::store::Error> {
                use $draft::wasi::keyvalue::store::Error as Answer;
                if let Failure::Answer(error) = &failure {
                    self.ctx.observe_error(error);
                }
                match failure {
                    Failure::Answer(Error::Denied(Denied::NotGranted { .. })) => Ok(Answer::AccessDenied),
                    Failure::Answer(error) => Ok(Answer::Other(error.to_string())),
                    Failure::Trap(trap) => Err(trap),
                }
            }
        }

        impl $draft::wasi::keyvalue::batch::Host for BellwetherCtxView<'_> {
            async fn get_many(
                &mut self,
                bucket: Resource<BucketEntry>,
                keys: Vec<String>,
            ) -> Result<Vec<Option<(String, Vec<u8>)>>, Failure> {
                Ok(self.get_values(&bucket, keys).await?.into_iter().map(|(key, value)| Some((key, value?))).collect())
            }

            async fn set_many(&mut self, bucket: Resource<BucketEntry>, values: Vec<(String, Vec<u8>)>) -> Result<(), Failure> {
                let call = self.begin(&bucket, sizes(values.iter().map(|(key, value)| key.len() + value.len())))?;
                let values: Vec<_> =
                    values.into_iter().map(|(key, value)| (key, Bytes::from(cbor::wrap_bytes(&value)))).collect();
                let written = call
                    .perform_write(|bucket| async move { contract::set(&bucket.0, values, None, WriteOptions::default()).await });
                written.await.map(drop)
            }

            async fn delete_many(&mut self, bucket: Resource<BucketEntry>, keys: Vec<String>) -> Result<(), Failure> {
                let call = self.begin(&bucket, sizes(keys.iter().map(String::len)))?;
                call.perform_write(|bucket| async move { bucket.0.delete_many(&keys, None).await.map(drop) }).await
            }
        }

        impl $draft::wasi::keyvalue::store::HostBucket for BellwetherCtxView<'_> {
            async fn get(&mut self, this: Resource<BucketEntry>, key: String) -> Result<Option<Vec<u8>>, Failure> {
                let call = self.begin(&this, key.len())?;
                let answers = call.perform(|bucket| async move { contract::get(&bucket.0, &[key], GetOptions::default()).await });
                Ok(contract::only_value(answers.await?)?.as_ref().map(plain).transpose()?)
            }

            async fn set(&mut self, this: Resource<BucketEntry>, key: String, value: Vec<u8>) -> Result<(), Failure> {
                let call = self.begin(&this, key.len() + value.len())?;
                call.perform_write(|bucket| async move { bucket.0.set_bytes(&key, &value, None).await }).await
            }

            async fn delete(&mut self, this: Resource<BucketEntry>, key: String) -> Result<(), Failure> {
                self.begin(&this, key.len())?.perform_write(|bucket| async move { bucket.0.delete(&key).await.map(drop) }).await
            }

            async fn exists(&mut self, this: Resource<BucketEntry>, key: String) -> Result<bool, Failure> {
                self.begin(&this, key.len())?.perform(|bucket| async move { bucket.0.exists(&key).await }).await
            }

            async fn list_keys(
                &mut self,
                this: Resource<BucketEntry>,
                cursor: Option<$cursor>,
            ) -> Result<$draft::wasi::keyvalue::store::KeyResponse, Failure> {
                let after = cursor.map($read).transpose()?;
                let call = self.begin(&this, 0)?;
                let KeyPage { keys, next } = call.perform(|bucket| async move { bucket.0.keys_after(after).await }).await?;
                Ok($draft::wasi::keyvalue::store::KeyResponse { keys, cursor: next.map($write) })
            }

            async fn drop(&mut self, this: Resource<BucketEntry>) -> wasmtime::Result<()> {
                self.remove(this)
            }
        }
    };
}

host!(draft, cursor: u64, read: Ok::<_, Invalid>, write: std::convert::identity);
host!(draft2, cursor: String, read: |text| text.parse().map_err(|_| Invalid::Cursor), write: |place| place.to_string());

impl draft::wasi::keyvalue::atomics::Host for BellwetherCtxView<'_> {
    async fn increment(&mut self, bucket: Resource<BucketEntry>, key: String, delta: u64) -> Result<u64, Failure> {
        // The numbers in the store have a sign.
        let outside = |_| Invalid::NotANumber { key: key.clone() };
        let delta = i64::try_from(delta).map_err(outside)?;
        let sum = self.increment_value(&bucket, key.clone(), delta).await?;
        Ok(u64::try_from(sum).map_err(outside)?)
    }
}

impl draft2::wasi::keyvalue::atomics::Host for BellwetherCtxView<'_> {
    async fn increment(&mut self, bucket: Resource<BucketEntry>, key: String, delta: i64) -> Result<i64, Failure> {
        self.increment_value(&bucket, key, delta).await
    }

    async fn swap(&mut self, cas: Resource<CasEntry>, value: Vec<u8>) -> wasmtime::Result<Result<(), CasError>> {
        match self.swap_value(cas, value).await {
            Ok(None) => Ok(Ok(())),
            Ok(Some(next)) => Ok(Err(CasError::CasFailed(next))),
            Err(failure) => {
                draft2::wasi::keyvalue::store::Host::convert_error(self, failure).map(|why| Err(CasError::StoreError(why)))
            }
        }
    }
}

impl draft2::wasi::keyvalue::atomics::HostCas for BellwetherCtxView<'_> {
    async fn new(&mut self, bucket: Resource<BucketEntry>, key: String) -> Result<Resource<CasEntry>, Failure> {
        let reserved = self.reserve(1)?;
        let cas = self.begin(&bucket, key.len())?.perform(|bucket| async move {
            let bucket = bucket.0.clone();
            Ok(Cas { seen: bucket.stored_bytes(&key).await?, bucket, key })
        });
        let cas = cas.await?;
        self.insert(cas, reserved)
    }

    async fn current(&mut self, this: Resource<CasEntry>) -> Result<Option<Vec<u8>>, Failure> {
        Ok(self.native(&this)?.seen.as_deref().map(<[u8]>::to_vec))
    }

    async fn drop(&mut self, this: Resource<CasEntry>) -> wasmtime::Result<()> {
        self.remove(this)
    }
}

fn sizes(items: impl Iterator<Item = usize>) -> usize {
    items.map(|size| size.saturating_add(ITEM_OVERHEAD)).fold(0, usize::saturating_add)
}

/// The bytes of a value, which caches return as CBOR.
fn plain(value: &Bytes) -> Result<Vec<u8>, Error> {
    Ok(cbor::unwrap_bytes(value).ok_or(Invalid::NotByteString)?.into())
}
