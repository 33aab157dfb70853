//! Bounds the memory of objects that the operator keeps or lists.
//!
//! The API server stores objects of up to 1.5 MiB, whatever their schema says. Each object is therefore trimmed to the
//! fields that the operator reads as soon as it is parsed, and lists are read in small pages. A trimmed object must not be
//! written back, except to its status subresource, which ignores the spec and the metadata.

mod kinds;
mod list;
mod metadata;
mod optional;
mod parse;
mod shape;

use std::{borrow::Cow, fmt::Debug};

use futures::{StreamExt, TryStreamExt};
use kube::{
    Api, Resource,
    core::{DynamicResourceScope, ObjectMeta},
    runtime::watcher::{self, Event},
};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};

pub(crate) use self::{
    list::{list, list_as, list_selected},
    metadata::{excess, lacks_finalizers},
    parse::{lean_metadata, lean_spec},
};
use self::{parse::Parser, shape::Shape};
use super::watches::{self, Cached, Events};

/// Objects per page of the list with which a watch starts. The client holds about three copies of a page while it parses it.
const PAGE: u32 = 10;

/// A kind whose objects the operator keeps in memory.
pub(crate) trait Trim: Cached {
    /// Objects per page of a list.
    const PAGE: u32 = PAGE;
    /// The parts of the JSON that are parsed.
    const SHAPE: Shape = shape::OBJECT;
    /// Builds the object from those parts.
    const PARSE: Parser<Self> = serde_json::from_value;

    /// Drops what the operator does not read, and what exceeds a limit.
    fn trim(&mut self);
}

/// An object that is parsed without the JSON trees that its schema does not bound: see [`shape`]. With `TRIM`, it is also
/// trimmed. Like a trimmed object, it must not be written back, except to its status subresource.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub(crate) struct Lean<K, const TRIM: bool = false>(pub(crate) K);

/// An object that is trimmed while its page is parsed, so that only one object of the page is complete at a time.
pub(crate) type Trimmed<K> = Lean<K, true>;

impl<'de, K: DeserializeOwned> Deserialize<'de> for Lean<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        parse::object(shape::OBJECT, serde_json::from_value, deserializer).map(Self)
    }
}

impl<'de, K: Trim> Deserialize<'de> for Trimmed<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object: K = parse::object(K::SHAPE, K::PARSE, deserializer)?;
        object.trim();
        Ok(Self(object))
    }
}

impl<K: Resource<DynamicType = ()>, const TRIM: bool> Resource for Lean<K, TRIM> {
    type DynamicType = ();
    type Scope = DynamicResourceScope;

    fn kind(dynamic: &()) -> Cow<'_, str> {
        K::kind(dynamic)
    }

    fn group(dynamic: &()) -> Cow<'_, str> {
        K::group(dynamic)
    }

    fn version(dynamic: &()) -> Cow<'_, str> {
        K::version(dynamic)
    }

    fn plural(dynamic: &()) -> Cow<'_, str> {
        K::plural(dynamic)
    }

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0.meta_mut()
    }
}

/// Returns an API for the same objects whose responses are parsed as [`Lean`] or [`Trimmed`].
pub(crate) fn lean<K: Resource<DynamicType = ()>, const TRIM: bool>(api: Api<K>) -> Api<Lean<K, TRIM>> {
    match api.namespace().map(str::to_owned) {
        Some(namespace) => Api::namespaced_with(api.into_client(), &namespace, &()),
        None => Api::all_with(api.into_client(), &()),
    }
}

/// Reads an object as [`Lean`]. The caller sets the deadline.
pub(crate) async fn get<K>(api: Api<K>, name: &str) -> kube::Result<Option<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    Ok(lean::<K, false>(api).get_opt(name).await?.map(|object| object.0))
}

/// Like [`watches::events`], but yields trimmed objects.
pub(crate) fn watch<K: Trim>(api: Api<K>, config: watcher::Config) -> Events<K> {
    let unwrap = |event: Event<Trimmed<K>>| match event {
        Event::Init => Event::Init,
        Event::InitApply(object) => Event::InitApply(object.0),
        Event::InitDone => Event::InitDone,
        Event::Apply(object) => Event::Apply(object.0),
        Event::Delete(object) => Event::Delete(object.0),
    };
    watches::events(lean::<K, true>(api), config.page_size(K::PAGE)).map_ok(unwrap).boxed()
}

#[cfg(test)]
mod tests;
