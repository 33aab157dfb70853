//! The commands of `kubectl baton`, one module each. They connect only to the Kubernetes API server.

pub use baton_plugin::*;

#[doc(hidden)]
pub use self::{CommandOutcome as Ended, PluginError as Fault};

/// `kubectl baton ack`.
pub mod ack {
    pub use baton_plugin::ack::*;

    #[doc(hidden)]
    pub use self::AckArgs as Ask;
}

/// `kubectl baton failover`.
pub mod failover {
    pub use baton_plugin::failover::*;

    #[doc(hidden)]
    pub use self::FailoverArgs as Ask;
}

/// `kubectl baton logs`.
pub mod logs {
    pub use baton_plugin::logs::*;

    #[doc(hidden)]
    pub use self::LogsArgs as Ask;
}

/// `kubectl baton maintenance`.
pub mod maintenance {
    pub use baton_plugin::maintenance::*;

    #[doc(hidden)]
    pub use self::MaintenanceArgs as Ask;
}

/// `kubectl baton pause` and `resume`.
pub mod pause {
    pub use baton_plugin::pause::*;

    #[doc(hidden)]
    pub use self::PauseArgs as Ask;
}

/// `kubectl baton report`.
pub mod report {
    pub use baton_plugin::report::*;

    #[doc(hidden)]
    pub use self::ReportArgs as Ask;
}

/// `kubectl baton simulate`.
pub mod simulate {
    pub use baton_plugin::simulate::*;

    #[doc(hidden)]
    pub use self::SimulateArgs as Ask;
}

/// `kubectl baton status`.
pub mod status {
    pub use baton_plugin::status::*;

    #[doc(hidden)]
    pub use self::StatusArgs as Ask;
}

/// `kubectl baton switchover`.
pub mod switchover {
    pub use baton_plugin::switchover::*;

    #[doc(hidden)]
    pub use self::SwitchoverArgs as Ask;
}

/// `kubectl baton topology`.
pub mod topology {
    pub use baton_plugin::topology::*;

    #[doc(hidden)]
    pub use self::TopologyArgs as Ask;
}
