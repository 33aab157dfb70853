//! Names of earlier releases that the library keeps for existing programs. They are hidden from its documentation.

use crate::{clone::Cloner, dialect::SemiSyncNaming, error::SessionError, probe::ProbeCache, session::Session};
use baton_core::{
    maintain::rebuild::{CloneProbe, Copying},
    model::{gtid::GtidSet, observation::Observation},
};
use tokio::time::Instant;

pub use crate::{privileges as rights, probe as look};

#[doc(hidden)]
impl SessionError {
    pub fn without_words(self) -> Self {
        Self::without_server_message(self)
    }
}

#[doc(hidden)]
impl Session {
    pub async fn insist(
        &mut self,
        label: &str,
        text: &str,
        until: Instant,
        latest: Instant,
    ) -> Result<(), SessionError> {
        Self::change_with_grace(self, label, text, until, latest).await
    }
}

#[doc(hidden)]
impl ProbeCache {
    pub fn words(&self) -> Option<SemiSyncNaming> {
        Self::semi_sync_naming(self)
    }
}

#[doc(hidden)]
impl Cloner {
    pub async fn look(&mut self) -> Result<Box<Observation>, SessionError> {
        Self::probe(self).await
    }

    pub async fn seen(&mut self, errant: Option<&GtidSet>) -> Result<CloneProbe, SessionError> {
        Self::inspect(self, errant).await
    }

    pub async fn copying(&mut self) -> Result<Option<Copying>, SessionError> {
        Self::clone_status(self).await
    }

    pub async fn close(&mut self, uuid: &str) -> Result<(), SessionError> {
        Self::restore_super_read_only(self, uuid).await
    }
}
