//! Routes clients to the primary through systems outside Kubernetes: Consul, DNS, HAProxy and ProxySQL.

pub mod consul;
pub mod dns;
pub mod haproxy;
pub mod proxysql;
