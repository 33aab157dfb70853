//! Routes clients to the primary through systems outside Kubernetes: Consul, DNS, HAProxy and ProxySQL.

pub(crate) mod consul;
pub mod dns;
pub(crate) mod haproxy;
pub(crate) mod proxysql;
