//! Tests of the rules for instances.
