//! A flag that enables a seeded defect, so that mutation tests can prove that a checker detects a bug.

/// Exists only with debug assertions, which lets `cargo run` and `cargo test` share a build. In `cargo install`
/// and the packages it is zero-sized and constantly off, so the code behind it is compiled out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defect(#[cfg(debug_assertions)] bool);

#[cfg(debug_assertions)]
impl Defect {
    pub fn new(is_on: bool) -> Defect {
        Defect(is_on)
    }

    pub fn is_on(self) -> bool {
        self.0
    }
}

#[cfg(not(debug_assertions))]
impl Defect {
    pub fn new(is_on: bool) -> Defect {
        assert!(!is_on, "seeded defects need a build with debug assertions");
        Defect()
    }

    #[inline(always)]
    pub fn is_on(self) -> bool {
        false
    }
}
