//! Random choices for drawn scenarios.

use rand::RngExt as _;
use rand::rngs::StdRng;

pub(super) trait Choose {
    fn pick<T: Clone>(&mut self, items: &[T]) -> T;
    fn chance(&mut self, percent: u32) -> bool;
}

impl Choose for StdRng {
    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.random_range(0..items.len())].clone()
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.random_ratio(percent, 100)
    }
}
