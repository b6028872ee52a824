//! Checks that a version has the layout that generated code was built for.

use cairn_bundle::guard::{Claims, Guard};
use cairn_bundle::ir::Type;
use cairn_bundle::typed_name::TypedName;
use cairn_bundle::value::Names as _;

use crate::meter::Item;
use crate::report::Read;
use crate::{Error, Resolved, Result, Version};

impl Version {
    /// Reads parameters for generated code: `Params(version.param_reader(&TYPED_PARAMS))`. A missing or
    /// incompatible parameter yields `None`, which health gates count as an error.
    pub fn param_reader<'a>(&'a self, names: &'a [&str]) -> impl Fn(u16) -> Option<i64> + 'a {
        self.param_reader_for(names, 0, 0)
    }

    /// As [`Version::param_reader`], for a player and a time; see [`Version::param_for`].
    pub fn param_reader_for<'a>(
        &'a self,
        names: &'a [&str],
        player: u64,
        now_ms: i64,
    ) -> impl Fn(u16) -> Option<i64> + 'a {
        move |index| {
            let name = names.get(usize::from(index))?;
            self.typed_param_for(name, player, now_ms).ok()?.map(|(_, found)| found.value)
        }
    }

    /// As [`Version::param_index`], for a [`TypedName`].
    ///
    /// # Errors
    /// `Layout` if the parameter has another type, or its enum value another index.
    #[doc(hidden)]
    pub fn typed_param_index(&self, name: &str) -> Result<Option<u16>> {
        Ok(self.typed_param_for(name, 0, 0)?.map(|(index, _)| index))
    }

    /// As [`Version::typed_param_index`], with the value that was checked.
    #[doc(hidden)]
    pub fn typed_param_for(
        &self,
        name: &str,
        player: u64,
        now_ms: i64,
    ) -> Result<Option<(u16, Resolved<'_, i64>)>> {
        let (typed, image) = (TypedName::parse(name), self.image());
        let Some(param) = image.param_index(typed.name()).and_then(|at| image.param(at)) else {
            return Ok(self.counted_param(typed.name(), None, |(index, _)| Item::Param(index)));
        };
        let Some(found) = self.param_raw_for(param.index, player, now_ms) else { return Ok(None) };
        let raw = found.value;
        let text = match param.slot.ty {
            Type::Enum(of) => u32::try_from(raw).ok().and_then(|at| image.enum_value(of, at)),
            _ => None,
        };
        let index = match typed.accepts(param.slot.ty, raw, text.unwrap_or_default()) {
            true => Ok(Some((param.index, found))),
            false => Err(self.layout_error(format!("the type of the parameter `{}`", param.name))),
        };
        self.looked_up(Read::Param, index, |_| Item::Param(param.index))
    }

    #[cold]
    pub(crate) fn check_guard(&self, guard: Guard<'_>) -> Result<()> {
        let claims = crate::fork::once(&self.claims, || Claims::of(self.image(), self.fragments()));
        claims.conflict(guard).map_or(Ok(()), |item| Err(self.layout_error(item.to_owned())))
    }

    fn layout_error(&self, what: String) -> Error {
        Error::Layout { what, ruleset: self.ruleset.clone(), version: self.version.clone() }
    }
}
