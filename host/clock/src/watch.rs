//! A channel that retains only the latest value and wakes receivers in FIFO order.
//!
//! It mirrors `tokio::sync::watch`. Tokio wakes receivers in a random order that cannot be
//! seeded on stable Rust, which would make simulation runs irreproducible.

use std::fmt;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use tokio::sync::Notify;
use tokio::task::coop::cooperative;

struct Shared<T> {
    value: RwLock<T>,
    /// Incremented on each change, under the value's lock.
    version: AtomicU64,
    senders: AtomicUsize,
    changed: Notify,
}

impl<T> Shared<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_closed(&self) -> bool {
        self.senders.load(Ordering::SeqCst) == 0
    }
}

/// A borrow of the value. Senders block while it is held.
#[derive(Debug)]
pub struct Ref<'a, T>(RwLockReadGuard<'a, T>);

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The error returned once all senders have been dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closed;

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the watch channel is closed")
    }
}

impl std::error::Error for Closed {}

/// The sending half of the channel. Clones update the same value.
pub struct Sender<T> {
    shared: Arc<Shared<T>>,
}

/// The receiving half of the channel. Tracks which version it has seen.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

/// Creates a channel with an initial value.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    /// Creates a channel without receivers.
    pub fn new(value: T) -> Self {
        Self {
            shared: Arc::new(Shared {
                value: RwLock::new(value),
                version: AtomicU64::new(0),
                senders: AtomicUsize::new(1),
                changed: Notify::new(),
            }),
        }
    }

    /// Creates a receiver that has already seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        let shared = self.shared.clone();
        let seen = shared.version.load(Ordering::SeqCst);
        Receiver { shared, seen }
    }

    /// Borrows the current value.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.read())
    }

    /// Returns the number of receivers.
    pub fn receiver_count(&self) -> usize {
        let senders = self.shared.senders.load(Ordering::SeqCst);
        Arc::strong_count(&self.shared).saturating_sub(senders)
    }

    /// Replaces the value, notifies receivers and returns the previous value.
    pub fn send_replace(&self, value: T) -> T {
        let mut value = value;
        self.send_modify(|held| std::mem::swap(held, &mut value));
        value
    }

    /// Modifies the value in place and notifies receivers.
    pub fn send_modify(&self, change: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            change(value);
            true
        });
    }

    /// Runs `change` on the value and notifies receivers only if it returns `true`. Returns
    /// that result.
    pub fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let shared = &self.shared;
        let mut value = shared.value.write().unwrap_or_else(PoisonError::into_inner);
        if !change(&mut value) {
            return false;
        }
        shared.version.fetch_add(1, Ordering::SeqCst);
        drop(value);
        shared.changed.notify_waiters();
        true
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.senders.fetch_add(1, Ordering::SeqCst);
        Self {
            shared: self.shared.clone(),
        }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.shared.senders.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.shared.changed.notify_waiters();
        }
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&*self.shared.read()).finish()
    }
}

impl<T> Receiver<T> {
    /// Borrows the current value without marking it as seen.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.shared.read())
    }

    /// Borrows the current value and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.shared.read();
        self.seen = self.shared.version.load(Ordering::SeqCst);
        Ref(value)
    }

    /// Whether there is an unseen change.
    ///
    /// # Errors
    /// [`Closed`] if all senders were dropped, even if a change is unseen.
    pub fn has_changed(&self) -> Result<bool, Closed> {
        if self.shared.is_closed() {
            return Err(Closed);
        }
        Ok(self.shared.version.load(Ordering::SeqCst) != self.seen)
    }

    /// Marks the current value as unseen.
    pub fn mark_changed(&mut self) {
        self.seen = self.shared.version.load(Ordering::SeqCst).wrapping_sub(1);
    }

    /// Marks the current value as seen.
    pub fn mark_unchanged(&mut self) {
        self.seen = self.shared.version.load(Ordering::SeqCst);
    }

    /// Waits for an unseen change and marks it as seen. Cancel safe.
    ///
    /// # Errors
    /// [`Closed`] if all senders were dropped and no change is unseen.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        let shared = &self.shared;
        let seen = &mut self.seen;
        cooperative(async {
            loop {
                // Register before checking, so that no change is missed.
                let notified = shared.changed.notified();
                let closed = shared.is_closed();
                let version = shared.version.load(Ordering::SeqCst);
                if version != *seen {
                    *seen = version;
                    return Ok(());
                }
                if closed {
                    return Err(Closed);
                }
                notified.await;
            }
        })
        .await
    }

    /// Like [`Receiver::changed`], but stays pending once the channel is closed, so that a
    /// `select!` loop does not spin.
    pub async fn another(&mut self) {
        if self.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the value satisfies the predicate and marks it as seen.
    ///
    /// # Errors
    /// [`Closed`] if all senders were dropped and the final value does not satisfy it.
    pub async fn wait_for(
        &mut self,
        mut is_so: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, Closed> {
        let shared = &*self.shared;
        let seen = &mut self.seen;
        cooperative(async {
            loop {
                // Register before checking, so that no change is missed.
                let notified = shared.changed.notified();
                let closed = shared.is_closed();
                {
                    let value = shared.read();
                    *seen = shared.version.load(Ordering::SeqCst);
                    if is_so(&value) {
                        return Ok(Ref(value));
                    }
                }
                if closed {
                    return Err(Closed);
                }
                notified.await;
            }
        })
        .await
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            seen: self.seen,
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver")
            .field(&*self.shared.read())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[tokio::test]
    async fn whoever_waits_first_is_woken_first() {
        let sender = Sender::new(0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let waits: Vec<_> = (0..50)
            .map(|number| {
                let mut receiver = sender.subscribe();
                let order = order.clone();
                tokio::spawn(async move {
                    receiver.changed().await.expect("a change");
                    order.lock().expect("no panic").push(number);
                })
            })
            .collect();
        tokio::task::yield_now().await;
        sender.send_replace(1);
        for wait in waits {
            wait.await.expect("it ends");
        }
        assert!(order.lock().expect("no panic").is_sorted());
    }

    #[tokio::test]
    async fn a_change_is_seen_once_and_the_end_after_it() {
        let (sender, mut receiver) = channel(1);
        assert_eq!(receiver.has_changed(), Ok(false));
        assert_eq!(
            (sender.receiver_count(), sender.clone().receiver_count()),
            (1, 1)
        );
        assert!(!sender.send_if_modified(|_| false));
        assert_eq!(sender.send_replace(2), 1);
        let other = sender.clone();
        drop(sender);
        assert_eq!(receiver.has_changed(), Ok(true));
        assert_eq!(receiver.changed().await, Ok(()));
        receiver.mark_changed();
        assert_eq!(receiver.changed().await, Ok(()));
        other.send_modify(|value| *value += 1);
        drop(other);
        assert_eq!(receiver.has_changed(), Err(Closed));
        assert_eq!(receiver.changed().await, Ok(()), "the last one is not lost");
        assert_eq!(receiver.changed().await, Err(Closed));
        assert_eq!(
            *receiver.wait_for(|value| *value == 3).await.expect("so"),
            3
        );
        assert!(receiver.wait_for(|value| *value == 4).await.is_err());
        let mut another = std::pin::pin!(receiver.another());
        for _ in 0..3 {
            tokio::select! {
                biased;
                () = &mut another => panic!("there is no change"),
                () = tokio::task::yield_now() => {}
            }
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_new_waiter_misses_no_change() {
        let (sender, receiver) = channel(0_u32);
        let waits: Vec<_> = (0..4)
            .map(|_| {
                let mut receiver = receiver.clone();
                tokio::spawn(async move {
                    let seen = receiver.wait_for(|value| *value == 20_000).await;
                    *seen.expect("the last value")
                })
            })
            .collect();
        for value in 1..=20_000 {
            sender.send_replace(value);
        }
        for wait in waits {
            assert_eq!(wait.await.expect("it ends"), 20_000);
        }
    }
}
