//! Storage of the fake API server: objects, resource versions and the change history.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::request::{Key, Parsed};

/// Error response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// HTTP status.
    pub code: u16,
    reason: String,
    message: String,
}

impl Failure {
    pub(super) fn new(code: u16, reason: &str, message: &str) -> Self {
        Self { code, reason: reason.to_owned(), message: message.to_owned() }
    }

    pub(super) fn not_found(key: &Key) -> Self {
        Self::new(404, "NotFound", &format!("{} \"{}\" not found", key.resource, key.name))
    }

    /// Creates an injected error with the `reason` that matches its HTTP status.
    pub(super) fn injected(code: u16, message: &str) -> Self {
        let reason = match code {
            401 => "Unauthorized",
            403 => "Forbidden",
            404 => "NotFound",
            409 => "Conflict",
            422 => "Invalid",
            429 => "TooManyRequests",
            503 => "ServiceUnavailable",
            504 => "Timeout",
            _ => "InternalError",
        };
        Self::new(code, reason, message)
    }

    fn conflict(key: &Key) -> Self {
        Self::new(409, "Conflict", &format!("{} \"{}\": the object has been modified", key.resource, key.name))
    }

    pub(super) fn status(&self) -> Value {
        json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "reason": self.reason, "code": self.code,
        })
    }
}

/// One change of one object.
#[derive(Debug, Clone)]
pub(super) struct Change {
    version: u64,
    key: Key,
    old: Option<Value>,
    new: Option<Value>,
}

impl Change {
    /// Returns the event, if any, that this change produces for the watch `requested`.
    pub(super) fn event(&self, requested: &Parsed) -> Option<Value> {
        let seen = |object: &&Value| requested.matches(&self.key, object);
        let (old, new) = (self.old.as_ref().filter(seen), self.new.as_ref().filter(seen));
        let (kind, object) = match (old, new) {
            (None, None) => return None,
            (None, Some(new)) => ("ADDED", new.clone()),
            (Some(_), Some(new)) => ("MODIFIED", new.clone()),
            (Some(old), None) => {
                let mut last = self.new.clone().unwrap_or_else(|| old.clone());
                set_meta(&mut last, "resourceVersion", json!(self.version.to_string()));
                ("DELETED", last)
            }
        };
        (self.version > requested.resource_version).then(|| json!({ "type": kind, "object": object }))
    }
}

/// All stored objects and their change history.
#[derive(Debug, Default)]
pub(super) struct Store {
    objects: BTreeMap<Key, Value>,
    applied: BTreeMap<(Key, String), Value>,
    log: Vec<Change>,
    version: u64,
    compacted: u64,
    uids: u64,
}

type Changed = Result<(Value, Change), Failure>;

fn set_meta(object: &mut Value, field: &str, value: Value) {
    if let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.insert(field.to_owned(), value);
    }
}

fn meta<'a>(object: &'a Value, field: &str) -> &'a Value {
    object.get("metadata").and_then(|meta| meta.get(field)).unwrap_or(&Value::Null)
}

/// Checks whether the object has a status subresource. In this fake, only Baton's custom resources have one.
fn has_status(object: &Value) -> bool {
    object
        .get("apiVersion")
        .and_then(Value::as_str)
        .is_some_and(|version| version.starts_with(baton_api::v1alpha1::GROUP))
}

fn set_or_remove(object: &mut Value, field: &str, value: Option<Value>) {
    let Some(object) = object.as_object_mut() else { return };
    match value {
        Some(value) => drop(object.insert(field.to_owned(), value)),
        None => drop(object.remove(field)),
    }
}

/// Removes from `target` the fields that the previous apply (`before`) set and the current one (`now`) omits.
fn prune(target: &mut Value, before: &Value, now: &Value) {
    let (Some(target), Some(before)) = (target.as_object_mut(), before.as_object()) else { return };
    for (key, old) in before {
        match (now.get(key), target.get_mut(key)) {
            (None, Some(_)) => drop(target.remove(key)),
            (Some(new), Some(found)) if old.is_object() => prune(found, old, new),
            _ => {}
        }
    }
}

impl Store {
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn compact(&mut self) {
        self.log.clear();
        self.compacted = self.version;
    }

    pub(super) fn get(&self, key: &Key) -> Option<Value> {
        self.objects.get(key).cloned()
    }

    pub(super) fn list<'a>(&'a self, parsed: &'a Parsed) -> impl Iterator<Item = Value> + 'a {
        self.objects.iter().filter(|(key, object)| parsed.matches(key, object)).map(|(_, object)| object.clone())
    }

    /// Returns the changes after `version`, or `None` if they have been compacted.
    pub(super) fn since(&self, version: u64) -> Option<Vec<Change>> {
        let missed = || self.log.iter().filter(|change| change.version > version).cloned().collect();
        (version >= self.compacted).then(missed)
    }

    /// Stores an object under the next resource version.
    fn write(&mut self, key: Key, mut object: Value) -> (Value, Change) {
        self.version += 1;
        set_meta(&mut object, "resourceVersion", json!(self.version.to_string()));
        let old = self.objects.insert(key.clone(), object.clone());
        let change = Change { version: self.version, key, old, new: Some(object.clone()) };
        self.log.push(change.clone());
        (object, change)
    }

    /// Updates an object. As in a real API server, an update that changes nothing keeps the resource version.
    fn update(&mut self, key: &Key, old: &Value, mut new: Value) -> Changed {
        for field in ["resourceVersion", "uid", "creationTimestamp", "generation"] {
            set_meta(&mut new, field, meta(old, field).clone());
        }
        if new == *old {
            let change =
                Change { version: self.version, key: key.clone(), old: Some(old.clone()), new: Some(old.clone()) };
            return Ok((new, change));
        }
        if new.get("spec") != old.get("spec") {
            set_meta(&mut new, "generation", json!(meta(old, "generation").as_u64().unwrap_or_default() + 1));
        }
        Ok(self.write(key.clone(), new))
    }

    pub(super) fn put(&mut self, key: Key, object: Value) -> (Value, Change) {
        match self.objects.get(&key).cloned() {
            Some(old) => {
                let unchanged = Change { version: self.version, key: key.clone(), old: None, new: None };
                self.update(&key, &old, object).unwrap_or((old, unchanged))
            }
            None => {
                let object = self.with_identity(&key, object);
                self.write(key, object)
            }
        }
    }

    fn with_identity(&mut self, key: &Key, mut object: Value) -> Value {
        self.uids += 1;
        if !object.get("metadata").is_some_and(Value::is_object) {
            set_or_remove(&mut object, "metadata", Some(json!({})));
        }
        set_meta(&mut object, "name", json!(key.name));
        if !key.namespace.is_empty() {
            set_meta(&mut object, "namespace", json!(key.namespace));
        }
        let uid = format!("00000000-0000-0000-0000-{:012}", self.uids);
        for (field, value) in
            [("uid", json!(uid)), ("creationTimestamp", json!("2026-01-01T00:00:00Z")), ("generation", json!(1))]
        {
            if meta(&object, field).is_null() {
                set_meta(&mut object, field, value);
            }
        }
        object
    }

    pub(super) fn create(&mut self, mut key: Key, mut object: Value) -> Changed {
        if key.name.is_empty() {
            // A real API server appends random characters to `generateName`.
            let prefix = meta(&object, "generateName").as_str().unwrap_or_default();
            key.name = format!("{prefix}{:05}", self.uids + 1);
        }
        if self.objects.contains_key(&key) {
            let message = format!("{} \"{}\" already exists", key.resource, key.name);
            return Err(Failure::new(409, "AlreadyExists", &message));
        }
        if has_status(&object) {
            set_or_remove(&mut object, "status", None);
        }
        let object = self.with_identity(&key, object);
        Ok(self.write(key, object))
    }

    pub(super) fn replace(&mut self, key: &Key, body: &Value, status_only: bool) -> Changed {
        let old = self.get(key).ok_or_else(|| Failure::not_found(key))?;
        let version = meta(body, "resourceVersion");
        if !version.is_null() && version != meta(&old, "resourceVersion") {
            return Err(Failure::conflict(key));
        }
        let new = Self::after_write(&old, body, status_only);
        self.update(key, &old, new)
    }

    /// Returns the object after a write of `new`. A write to the status subresource changes only the status. A write to
    /// the main resource leaves a status subresource unchanged.
    fn after_write(old: &Value, new: &Value, status_only: bool) -> Value {
        let mut result = if status_only { old.clone() } else { new.clone() };
        if status_only {
            set_or_remove(&mut result, "status", new.get("status").cloned());
        } else if has_status(old) {
            set_or_remove(&mut result, "status", old.get("status").cloned());
        }
        result
    }

    pub(super) fn merge(&mut self, key: &Key, patch: &Value, status_only: bool) -> Changed {
        let old = self.get(key).ok_or_else(|| Failure::not_found(key))?;
        let version = meta(patch, "resourceVersion");
        if !version.is_null() && version != meta(&old, "resourceVersion") {
            return Err(Failure::conflict(key));
        }
        let mut new = old.clone();
        json_patch::merge(&mut new, patch);
        let new = Self::after_write(&old, &new, status_only);
        self.update(key, &old, new)
    }

    pub(super) fn apply(&mut self, key: &Key, requested: &Value, status_only: bool, manager: &str) -> Changed {
        let scope = if status_only { format!("{manager}/status") } else { manager.to_owned() };
        let before = self.applied.insert((key.clone(), scope), requested.clone()).unwrap_or(Value::Null);
        let Some(old) = self.get(key) else {
            return if status_only {
                Err(Failure::not_found(key))
            } else {
                self.create(key.clone(), requested.clone())
            };
        };
        let mut new = old.clone();
        prune(&mut new, &before, requested);
        json_patch::merge(&mut new, requested);
        let new = Self::after_write(&old, &new, status_only);
        self.update(key, &old, new)
    }

    pub(super) fn delete(&mut self, key: &Key, options: &Value) -> Changed {
        let old = self.get(key).ok_or_else(|| Failure::not_found(key))?;
        for field in ["uid", "resourceVersion"] {
            let requested = options.get("preconditions").and_then(|requested| requested.get(field));
            if requested.is_some_and(|requested| requested != meta(&old, field)) {
                return Err(Failure::conflict(key));
            }
        }
        self.objects.remove(key);
        self.applied.retain(|(applied, _), _| applied != key);
        self.version += 1;
        let change = Change { version: self.version, key: key.clone(), old: Some(old), new: None };
        self.log.push(change.clone());
        Ok((json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success" }), change))
    }
}
