//! Sleeping with one wake-up per deadline.
//!
//! tokio's timer wheel wakes the process once per level, so two or three times for a sleep of seconds. On Linux a
//! timerfd avoids that. Both use the monotonic clock, so setting the wall clock has no effect.

use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Sleeper {
    #[cfg(target_os = "linux")]
    timer: linux::Timer,
}

impl Sleeper {
    /// Returns once `deadline` has passed. Cancel-safe, and cheap to call again with the same deadline.
    pub(super) async fn until(&mut self, deadline: Instant) {
        #[cfg(target_os = "linux")]
        if self.timer.until(deadline).await.is_ok() {
            // A caller whose deadlines are always due must still yield to other tasks.
            return tokio::task::coop::consume_budget().await;
        }
        // This also works when the process has run out of file descriptors.
        tokio::time::sleep_until(deadline).await;
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::io;
    use std::os::fd::OwnedFd;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::Interest;
    use tokio::io::unix::AsyncFd;
    use tokio::time::Instant;

    #[derive(Default)]
    pub(super) struct Timer {
        fd: Option<AsyncFd<OwnedFd>>,
        armed: Option<Instant>,
    }

    impl Timer {
        pub(super) async fn until(&mut self, deadline: Instant) -> io::Result<()> {
            let fd = match &mut self.fd {
                Some(fd) => fd,
                empty => {
                    let fd = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
                    #[expect(deprecated, reason = "sound for an `OwnedFd` that is never replaced")]
                    let fd = AsyncFd::with_interest(fd, Interest::READABLE)?;
                    empty.insert(fd)
                }
            };
            loop {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Ok(());
                }
                if self.armed != Some(deadline) {
                    let it_value = Timespec::try_from(left).map_err(io::Error::other)?;
                    let once = Itimerspec { it_value, it_interval: Timespec::default() };
                    timerfd_settime(fd.get_ref(), TimerfdTimerFlags::empty(), &once)?;
                    self.armed = Some(deadline);
                }
                // Arming resets the descriptor, so it is never read. The event may be an earlier deadline's.
                fd.readable().await?.clear_ready();
                self.armed = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn abandoned_deadline_neither_ends_nor_prolongs_the_next_sleep() {
        let (mut sleeper, after) =
            (Sleeper::default(), |ms| Instant::now() + Duration::from_millis(ms));
        for abandoned_ms in [3_600_000, 1, 10, 0] {
            sleeper.until(after(abandoned_ms)).now_or_never();
            // The shortest deadline expires unobserved.
            tokio::time::sleep_until(after(2)).await;
            let deadline = after(20);
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(after(60_000)) => panic!("the wake-up was lost"),
                () = sleeper.until(deadline) => assert!(Instant::now() >= deadline),
            }
        }
    }
}
