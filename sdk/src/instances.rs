//! The instances of a version's fragments: the costly part of an evaluator.
//!
//! Apart from the parameter page, they keep nothing between evaluations, so evaluators can [share](crate::pool) them.

use std::sync::Arc;

use cairn_bundle::ir::On;
use cairn_bundle::layout::{OutShape, context_bytes};

use crate::fork::Section;
use crate::runner::{Chain, Extent, Runner, Sandbox};
use crate::unit::Shape;
use crate::{Code, Error, Result, Version};

/// The order and the outputs of a version's fragments. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Layout {
    pub(crate) shapes: Arc<[Shape]>,
    /// The fragments of each trigger, and then of each timer.
    groups: Arc<[Vec<u16>]>,
    first_timer: usize,
}

impl Layout {
    pub(crate) fn of(version: &Version) -> Layout {
        let first_timer = version.image().trigger_count();
        let mut groups = vec![Vec::new(); first_timer + version.image().timer_count()];
        let mut shapes: Vec<Shape> = Vec::new();
        for (meta, fragment) in version.fragments().iter().zip(0u16..) {
            if let Some(group) = groups.get_mut(group_index(meta.on, first_timer)) {
                group.push(fragment);
            }
            let offset = shapes.last().map_or(0, |last| last.span.end);
            shapes.push(Shape::new(fragment, meta, &OutShape::of(meta), offset));
        }
        Layout { shapes: shapes.into(), groups: groups.into(), first_timer }
    }

    /// Returns the index of a trigger or timer in [`Instances::chains`], and its fragments.
    #[inline]
    pub(crate) fn group(&self, on: On) -> (usize, &[u16]) {
        let index = group_index(on, self.first_timer);
        (index, self.groups.get(index).map_or(&[], Vec::as_slice))
    }
}

#[inline]
fn group_index(on: On, first_timer: usize) -> usize {
    match on {
        On::Trigger(index) => usize::from(index),
        On::Timer(index) => first_timer + usize::from(index),
    }
}

pub(crate) struct Instances {
    pub(crate) sandbox: Sandbox,
    /// By fragment.
    pub(crate) runners: Vec<Runner>,
    /// By [`Layout::group`]. Empty if nothing is chained.
    pub(crate) chains: Vec<Option<Chain>>,
}

impl Instances {
    /// Instantiates every fragment, with the parameter page of the version's scope.
    pub(crate) fn new(
        mut sandbox: Sandbox,
        version: &Version,
        layout: &Layout,
        code: &Code,
    ) -> Result<Instances> {
        let _section = Section::enter();
        let mut runners = Vec::with_capacity(layout.shapes.len());
        let fragments = version.image().fragments().zip(version.fragments());
        for ((fragment, meta), shape) in fragments.zip(&*layout.shapes) {
            let loaded = code.loaded(&fragment.digest).ok_or_else(|| Error::NoCode {
                fragment: fragment.name.to_owned(),
                digest: fragment.digest,
            })?;
            let extent = Extent { context: context_bytes(meta.slots()), out: shape.span.len() };
            runners.push(sandbox.instantiate(fragment.name, loaded, extent)?);
        }
        let chain = |group: &Vec<u16>| {
            sandbox.chain(code, group.iter().filter_map(|at| runners.get(usize::from(*at))))
        };
        let mut chains = Vec::from_iter(layout.groups.iter().map(chain));
        while chains.pop_if(|last| last.is_none()).is_some() {}
        let mut instances = Instances { sandbox, runners, chains };
        instances.write_page(&version.page().values);
        Ok(instances)
    }

    pub(crate) fn write_page(&mut self, values: &[i64]) {
        for runner in &mut self.runners {
            let page = self.sandbox.params_mut(runner, values.len() * 8);
            for (target, value) in page.as_chunks_mut().0.iter_mut().zip(values) {
                *target = value.to_le_bytes();
            }
        }
    }

    /// Returns the output of a fragment's last evaluation.
    #[inline(always)]
    pub(crate) fn output(&self, fragment: u16) -> &[u8] {
        self.runners.get(usize::from(fragment)).map_or(&[], |runner| self.sandbox.output(runner))
    }
}
