//! Baton's proxy in front of real servers, without Kubernetes. The tests send it the operator's assignments themselves.
//! `tests/operator/proxy.rs` covers the operator's part.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, unreachable_pub)]

mod differential;
mod failover;
mod idle;
mod lab;
mod logins;
mod packets;
mod readers;
mod state;
mod wire;
