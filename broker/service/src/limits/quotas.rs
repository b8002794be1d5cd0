//! Per-node quotas of users and accounts: requests and bytes per second, concurrent requests, and
//! connections. Usage is tracked only where a quota is set.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_model::auth::user::{CollaboratorConfig, RequestLimits};
use millrace_model::{Account, Catalog, Name, Problem};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::{Pace, ServiceError};

/// The node forgets idle holders each time their number reaches a multiple of this.
const SWEEP_EVERY: usize = 1_024;

/// Whose limits a request counts against.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Holder {
    /// A user, by the full name.
    User(Name),
    /// A user who works in this other account.
    Collaborator(Name, Account),
    /// All users of an account, in whichever account they work. So nobody can use up the limits of
    /// another account.
    Account(Account),
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user {name}"),
            Self::Collaborator(name, account) => {
                write!(f, "collaborator {name} of account {account}")
            }
            Self::Account(account) => write!(f, "account {account}"),
        }
    }
}

/// The limits that count for a request, each with its holder.
pub(crate) type Limited = Vec<(Holder, RequestLimits)>;

/// Returns the limits of a user who makes a request in `account`: the user's own, those as a
/// collaborator there, and those of the user's home account. Allocates nothing if there are none.
pub(crate) fn of(catalog: &Catalog, user: &Name, account: Account) -> Limited {
    let home = user.account().unwrap_or_default();
    let mut limited = Vec::new();

    if let Some(entry) = catalog.users.get(user)
        && !entry.settings.config.limits.is_unlimited()
    {
        limited.push((Holder::User(user.clone()), entry.settings.config.limits));
    }

    if account != home {
        let name = CollaboratorConfig::name_of(home, Account::split(user.as_str()).1);
        if let Some(entry) = catalog.collaborators.get(&*account.full(&name))
            && !entry.settings.config.0.limits.is_unlimited()
        {
            let holder = Holder::Collaborator(user.clone(), account);
            limited.push((holder, entry.settings.config.0.limits));
        }
    }

    limited.extend(of_account(catalog, home));
    limited
}

/// The limits that all requests of an account share, if it has any.
pub(crate) fn of_account(catalog: &Catalog, account: Account) -> Option<(Holder, RequestLimits)> {
    let limits = catalog.account(account)?.limits.of_requests();
    (!limits.is_unlimited()).then_some((Holder::Account(account), limits))
}

/// How much of its limits each holder has used.
#[derive(Debug, Default)]
pub(crate) struct Quotas(Mutex<UsageByHolder>);

#[derive(Debug, Default)]
struct UsageByHolder(BTreeMap<Holder, Usage>);

#[derive(Debug, Default)]
struct Usage {
    requests: Rate,
    bytes: Rate,
    in_flight: u32,
    connections: u32,
}

/// A limit per second and its pace; `None` until the limit is first checked.
#[derive(Debug, Default)]
struct Rate(Option<(u32, Pace)>);

/// A request that counts as in flight until this value is dropped.
#[derive(Debug)]
pub(crate) struct InFlightRequest {
    quotas: Arc<Quotas>,
    limited: Limited,
}

/// A client's connection. Until it is dropped, it counts for each holder that has used it.
#[derive(Debug, Default)]
pub struct ClientConnection {
    counted: Mutex<Vec<(Arc<Quotas>, Holder)>>,
    is_refused: AtomicBool,
    refusal: Notify,
}

impl Quotas {
    /// Counts a request against all of its limits, or against none, so that a user who is over the
    /// user's limit takes nothing from the other users of the account.
    ///
    /// # Errors
    /// `rate_limited`, `quota_exceeded`.
    pub(crate) fn admit(
        self: &Arc<Self>,
        limited: Limited,
        connection: &ClientConnection,
    ) -> Result<InFlightRequest, ServiceError> {
        // The connection counts once for each holder, at that holder's first request.
        let mut counted = connection.counted.lock();
        let is_new = |holder: &Holder| counted.iter().all(|(_, other)| other != holder);
        let new_holders: Vec<_> = limited
            .iter()
            .filter(|(holder, _)| is_new(holder))
            .collect();

        let mut used = self.0.lock();
        for (holder, limits) in &new_holders {
            let open = used.of(holder).connections;
            let checked = check_quota(holder, "connections", open, limits.connections);
            checked.inspect_err(|_| connection.refuse())?;
        }
        for (holder, _) in new_holders {
            used.of(holder).connections += 1;
            counted.push((Arc::clone(self), holder.clone()));
        }

        used.begin(&limited)?;
        let quotas = Arc::clone(self);
        Ok(InFlightRequest { quotas, limited })
    }

    /// Counts work of the broker for an account, such as a link's, against its `bytes_per_second`.
    pub(crate) fn for_job(
        self: &Arc<Self>,
        catalog: &Catalog,
        account: Account,
    ) -> InFlightRequest {
        let limits = catalog
            .account(account)
            .map(|account| account.limits.of_requests());
        let limits = limits.filter(|limits| limits.bytes_per_second.is_some());
        let limited = Vec::from_iter(limits.map(|limits| (Holder::Account(account), limits)));

        for (holder, _) in &limited {
            self.0.lock().of(holder).in_flight += 1;
        }
        let quotas = Arc::clone(self);
        InFlightRequest { quotas, limited }
    }
}

impl UsageByHolder {
    fn of(&mut self, holder: &Holder) -> &mut Usage {
        if !self.0.contains_key(holder) && self.0.len().is_multiple_of(SWEEP_EVERY) {
            self.0.retain(|_, usage| !usage.is_idle());
        }
        self.0.entry(holder.clone()).or_default()
    }

    /// Counts the start of a request for all its holders, unless one of them is at a limit.
    fn begin(&mut self, limited: &Limited) -> Result<(), ServiceError> {
        for (holder, limits) in limited {
            let usage = self.of(holder);
            let max = limits.requests_in_flight;
            check_quota(holder, "requests_in_flight", usage.in_flight, max)?;
            let max = limits.requests_per_second;
            usage.requests.check(holder, "requests_per_second", max)?;
        }

        for (holder, _) in limited {
            let usage = self.of(holder);
            usage.in_flight += 1;
            usage.requests.spend(1);
        }
        Ok(())
    }

    fn release(&mut self, holder: &Holder, count: impl FnOnce(&mut Usage) -> &mut u32) {
        let count = count(self.of(holder));
        *count = count.checked_sub(1).expect("counted before, so not idle");
    }
}

impl Usage {
    fn is_idle(&self) -> bool {
        let waits = self.requests.wait() + self.bytes.wait();
        self.in_flight == 0 && self.connections == 0 && waits.is_zero()
    }
}

impl Rate {
    fn wait(&self) -> Duration {
        let next = self.0.as_ref().map(|(_, pace)| pace.next());
        next.map_or(Duration::ZERO, |next| next.duration_since(Instant::now()))
    }

    /// Refuses a holder that has exceeded the rate. A changed limit starts with a new pace.
    fn check(
        &mut self,
        holder: &Holder,
        field: &str,
        max: Option<u32>,
    ) -> Result<(), ServiceError> {
        if self.0.as_ref().map(|(current, _)| *current) != max {
            self.0 = max.map(|max| (max, Pace::of_seconds(max)));
        }

        let wait = self.wait();
        let Some(max) = max else { return Ok(()) };
        if wait.is_zero() {
            return Ok(());
        }
        let detail = format!("`{field}` of {holder} is {max} per node: reduce the rate");
        let problem = Problem::new("", "rate_limited", detail);
        Err(ServiceError::Later(problem, wait))
    }

    fn spend(&mut self, count: u32) {
        if let Some((_, pace)) = &mut self.0 {
            pace.spend(count);
        }
    }
}

fn check_quota(
    holder: &Holder,
    field: &str,
    used: u32,
    max: Option<u32>,
) -> Result<(), ServiceError> {
    let Some(max) = max.filter(|max| used >= *max) else {
        return Ok(());
    };
    let detail = format!("`{field}` of {holder} is {max} per node, and all are in use");
    Err(ServiceError::problem("", "quota_exceeded", detail))
}

impl InFlightRequest {
    /// Counts the bytes of events. One request may go past a limit; the next ones wait longer.
    ///
    /// # Errors
    /// `rate_limited`.
    pub(crate) fn take_bytes(&self, bytes: usize) -> Result<(), ServiceError> {
        let mut used = self.quotas.0.lock();
        for (holder, limits) in &self.limited {
            let rate = &mut used.of(holder).bytes;
            rate.check(holder, "bytes_per_second", limits.bytes_per_second)?;
        }

        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        for (holder, _) in &self.limited {
            used.of(holder).bytes.spend(bytes);
        }
        Ok(())
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        let mut used = self.quotas.0.lock();
        for (holder, _) in &self.limited {
            used.release(holder, |usage| &mut usage.in_flight);
        }
    }
}

impl ClientConnection {
    /// Whether the connection exceeded a quota. Its protocol closes it after the error response.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    /// Completes when the connection exceeds a quota. Only one task may wait for this.
    pub async fn refused(&self) {
        self.refusal.notified().await;
    }

    fn refuse(&self) {
        self.is_refused.store(true, Ordering::Relaxed);
        self.refusal.notify_one();
    }
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        for (quotas, holder) in self.counted.lock().drain(..) {
            quotas
                .0
                .lock()
                .release(&holder, |usage| &mut usage.connections);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str, limits: RequestLimits) -> (Holder, RequestLimits) {
        (Holder::User(Name::new(name).expect("a name")), limits)
    }

    fn rate(requests_per_second: u32) -> RequestLimits {
        RequestLimits {
            requests_per_second: Some(requests_per_second),
            ..RequestLimits::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_past_the_own_limit_takes_nothing_from_the_account() {
        let (quotas, connection) = (Arc::<Quotas>::default(), ClientConnection::default());
        let account = (Holder::Account(Account::DEFAULT), rate(10));
        let admitted = |limited: Limited| {
            let is_admitted = |_: &_| quotas.admit(limited.clone(), &connection).is_ok();
            (0..100).filter(is_admitted).count()
        };
        assert_eq!(admitted(vec![user("ann", rate(2)), account.clone()]), 2);
        assert_eq!(admitted(vec![account]), 8);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_holders_are_forgotten_and_busy_ones_are_not() {
        let (quotas, connection) = (Arc::<Quotas>::default(), ClientConnection::default());
        let one = RequestLimits {
            requests_in_flight: Some(1),
            ..RequestLimits::default()
        };
        let busy = || quotas.admit(vec![user("busy", one)], &connection);
        let flight = busy().expect("the first request");
        for number in 0..3 * SWEEP_EVERY {
            let limited = vec![user(&format!("user-{number}"), one)];
            let admitted = quotas.admit(limited, &ClientConnection::default());
            admitted.expect("the first request");
        }
        assert!(quotas.0.lock().0.len() <= SWEEP_EVERY);
        assert_eq!(busy().expect_err("in use").code(), "quota_exceeded");
        drop(flight);
        busy().expect("free again");
    }
}
