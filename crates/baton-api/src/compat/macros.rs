//! Macros that declare a frozen struct. Each expects the complete type of the same name in a module `complete`.

/// Declares a struct with the released fields. Its JSON and its schema are those of the complete type.
///
/// `optional` and `lists` have the fields that hold an `Option` or a `Vec` of another frozen struct. `lacks` has the
/// fields that were added to the complete type after the release.
macro_rules! frozen {
    (
        $(#[$attribute:meta])*
        $name:ident { $($field:ident: $type:ty),* }
        $(optional { $($optional:ident: $frozen:ty),* })?
        $(lists { $($list:ident: $item:ty),* })?
        lacks { $($later:ident),* }
    ) => {
        $(#[$attribute])*
        $(#[doc = concat!("\nThis struct drops the field `", stringify!($later), "` of the resource.")])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(#[doc = "See `kubectl explain`."] pub $field: $type,)*
            $($(#[doc = "See `kubectl explain`."] pub $optional: Option<$frozen>,)*)?
            $($(#[doc = "See `kubectl explain`."] pub $list: Vec<$item>,)*)?
        }

        impl From<complete::$name> for $name {
            fn from(given: complete::$name) -> Self {
                Self {
                    $($field: given.$field.into(),)*
                    $($($optional: given.$optional.map(Into::into),)*)?
                    $($($list: given.$list.into_iter().map(Into::into).collect(),)*)?
                }
            }
        }

        impl From<$name> for complete::$name {
            fn from(given: $name) -> Self {
                Self {
                    $($field: given.$field.into(),)*
                    $($($optional: given.$optional.map(Into::into),)*)?
                    $($($list: given.$list.into_iter().map(Into::into).collect(),)*)?
                    $($later: Default::default(),)*
                }
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serde::Serialize::serialize(&complete::$name::from(self.clone()), serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <complete::$name as serde::Deserialize>::deserialize(deserializer).map(Self::from)
            }
        }

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                <complete::$name as schemars::JsonSchema>::schema_name()
            }

            fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                <complete::$name as schemars::JsonSchema>::json_schema(generator)
            }
        }
    };
}

/// Declares a resource with a frozen spec, and implements what `#[derive(CustomResource)]` does.
macro_rules! frozen_resource {
    ($name:ident, $spec:ident, $status:ident) => {
        frozen! {
            #[doc = concat!("The custom resource with a [`", stringify!($spec), "`].")]
            $name { metadata: kube::core::ObjectMeta, spec: $spec, status: Option<$status> }
            lacks {}
        }

        impl $name {
            /// Creates a resource without a status.
            pub fn new(name: &str, spec: $spec) -> Self {
                complete::$name::new(name, spec.into()).into()
            }
        }

        impl kube::Resource for $name {
            type DynamicType = ();
            type Scope = kube::core::NamespaceResourceScope;

            fn kind(dynamic: &()) -> std::borrow::Cow<'_, str> {
                <complete::$name as kube::Resource>::kind(dynamic)
            }

            fn group(dynamic: &()) -> std::borrow::Cow<'_, str> {
                <complete::$name as kube::Resource>::group(dynamic)
            }

            fn version(dynamic: &()) -> std::borrow::Cow<'_, str> {
                <complete::$name as kube::Resource>::version(dynamic)
            }

            fn plural(dynamic: &()) -> std::borrow::Cow<'_, str> {
                <complete::$name as kube::Resource>::plural(dynamic)
            }

            fn meta(&self) -> &kube::core::ObjectMeta {
                &self.metadata
            }

            fn meta_mut(&mut self) -> &mut kube::core::ObjectMeta {
                &mut self.metadata
            }
        }

        impl kube::CustomResourceExt for $name {
            fn crd() -> k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition {
                <complete::$name as kube::CustomResourceExt>::crd()
            }

            fn crd_name() -> &'static str {
                <complete::$name as kube::CustomResourceExt>::crd_name()
            }

            fn api_resource() -> kube::core::ApiResource {
                <complete::$name as kube::CustomResourceExt>::api_resource()
            }

            fn shortnames() -> &'static [&'static str] {
                <complete::$name as kube::CustomResourceExt>::shortnames()
            }
        }

        impl kube::core::object::HasSpec for $name {
            type Spec = $spec;

            fn spec(&self) -> &$spec {
                &self.spec
            }

            fn spec_mut(&mut self) -> &mut $spec {
                &mut self.spec
            }
        }

        impl kube::core::object::HasStatus for $name {
            type Status = $status;

            fn status(&self) -> Option<&$status> {
                self.status.as_ref()
            }

            fn status_mut(&mut self) -> &mut Option<$status> {
                &mut self.status
            }
        }
    };
}
