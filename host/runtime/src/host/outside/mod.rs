//! The one path of a call to an outside service: access, dry runs, the lease and accounting.
//!
//! A service supplies only what differs. Higher layers see an [`Effect`], its [`Evidence`] and a
//! [`CallRecord`], and know no service by name.

mod account;
mod waits;

use aedile_control::model::wait::{Wait, WaitCause};
use aedile_engine::Fatal;
use aedile_engine::wit::HostError;
use aedile_guard::backend::{Backend, BackendError, Dry, Effect, Evidence};

pub(crate) use self::account::Account;
use super::PluginHost;
use super::notes::CallRecord;

/// What the plugin gets from a service.
pub(super) type Returned<S> = Result<<S as Service>::Response, <S as Service>::Error>;

/// What must hold before a live call is sent. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    /// The term has not ended.
    Lease,
    /// The metadata is neither a pending restore nor a rehearsal.
    MetadataInUse,
    /// Nor is it outdated or forked. A tick cannot succeed after this has refused a call.
    CurrentMetadata,
}

/// The result of a call in a dry run.
pub(super) struct DryAnswer<T> {
    pub(super) result: T,
    /// What the plan shows. An invented result must have one.
    pub(super) effect: Option<Effect>,
    pub(super) evidence: Evidence,
}

/// An outside service, as one tick uses it.
pub(super) trait Service {
    /// A call as the plugin makes it.
    type Request;
    /// A call that the plugin may make.
    type Checked;
    type Response;
    type Error;

    /// Checks a request and the plugin's access, without I/O.
    fn check<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: Self::Request,
    ) -> Result<Self::Checked, Self::Error>;

    fn needs(request: &Self::Checked) -> Needs;

    /// Whether sending the call again could apply it twice.
    fn is_unrepeatable(_request: &Self::Checked) -> bool {
        false
    }

    /// Makes a live call. The future can be dropped at any time.
    async fn send<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        request: Self::Checked,
    ) -> Result<Returned<Self>, Fatal>;

    /// Answers a call of a dry run.
    async fn simulate<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        dry: &Dry,
        request: Self::Checked,
    ) -> Result<DryAnswer<Returned<Self>>, Fatal>;

    /// Fails the checked call with a temporary error.
    async fn refuse(&mut self, reason: String) -> Self::Error;

    /// Resolves when a call in progress must be abandoned, which ends its tick.
    async fn interrupted<B: Backend>(host: &PluginHost<B>) {
        tokio::select! {
            biased;
            () = host.guards.backend.over() => {}
            () = host.reprieve.interrupted() => {}
        }
    }

    /// What to count for the last call. An abandoned one has no result.
    fn entries(&mut self, result: Option<&Returned<Self>>) -> impl Iterator<Item = CallRecord>;
}

impl<B: Backend> PluginHost<B> {
    /// Makes a call within the tick's own future, so it cannot outlive the tick.
    pub(super) async fn call_service<S: Service>(
        &self,
        service: &mut S,
        request: S::Request,
    ) -> Result<Returned<S>, Fatal> {
        let result = match service.check(self, request) {
            Ok(request) => tokio::select! {
                biased;
                () = S::interrupted(self) => Err(Fatal::LeaseLost),
                result = self.dispatch(service, request) => result,
            },
            Err(error) => Ok(Err(error)),
        };
        self.account.add(service.entries(result.as_ref().ok()));
        result
    }

    async fn dispatch<S: Service>(
        &self,
        service: &mut S,
        request: S::Checked,
    ) -> Result<Returned<S>, Fatal> {
        // The boxes keep the future of a live call small.
        let refusal = if let Some(dry) = self.guards.backend.dry() {
            let answer = Box::pin(service.simulate(self, dry, request)).await?;
            match dry.note_call(&self.plugin, answer.effect, answer.evidence) {
                Ok(()) => return Ok(answer.result),
                Err(refusal) => refusal,
            }
        } else {
            let is_unrepeatable = S::is_unrepeatable(&request);
            let _open = is_unrepeatable
                .then(|| self.reprieve.begin_call())
                .transpose()?;
            match self.admit_call(S::needs(&request)).await? {
                Ok(()) => return service.send(self, request).await,
                Err(refusal) => refusal,
            }
        };
        match refusal {
            BackendError::LeaseLost => Err(Fatal::LeaseLost),
            BackendError::Unavailable(reason) => Ok(Err(Box::pin(service.refuse(reason)).await)),
        }
    }

    async fn admit_call(&self, needs: Needs) -> Result<Result<(), BackendError>, Fatal> {
        Ok(match needs {
            Needs::Lease => self.guards.authority(),
            Needs::MetadataInUse => self.guards.backend.may_act(),
            Needs::CurrentMetadata => {
                let doubt = self.doubt_about_metadata().await?;
                let current = doubt.map_or(Ok(()), |doubt| Err(BackendError::Unavailable(doubt)));
                let admitted = self.guards.backend.may_act().and(current);
                match &admitted {
                    Ok(()) => self.account.waits.pass(WaitCause::Store),
                    Err(BackendError::Unavailable(reason)) => {
                        self.account.refusal.get_or_init(|| reason.clone());
                    }
                    Err(BackendError::LeaseLost) => {}
                }
                admitted
            }
        })
    }

    /// Applies the rule for plugins' files. Only a tick's first call can wait for the store.
    async fn doubt_about_metadata(&self) -> Result<Option<String>, Fatal> {
        if self.has_compared_archive.get().is_none() {
            let guards = self.guards.clone();
            let compare =
                Box::pin(async move { guards.trust.refusal_of_files(&guards.backend).await });
            self.account
                .waits
                .begin(Wait::store("the store has not answered"));
            let clock = self.guards.backend.clock();
            let compared = self
                .account
                .waits
                .time
                .during(clock, self.tracked(compare))
                .await;
            if let Err(HostError::Unavailable(reason)) = compared? {
                return Ok(Some(format!(
                    "the metadata cannot be compared with the store: {reason}"
                )));
            }
            self.has_compared_archive.get_or_init(|| ());
        }
        let view = self.guards.backend.latest();
        Ok(self.guards.trust.known_refusal(&view.state))
    }
}
