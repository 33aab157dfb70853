//! Baton's Kubernetes API: the custom resource types, one module per kind.
// The schema derive redeclares each struct inside a function, which triggers `unreachable_pub`. Clippy mistakes
// `printcolumn` attributes with the same type for duplicates.
#![allow(unreachable_pub, clippy::duplicated_attributes)]

pub mod v1alpha1;
