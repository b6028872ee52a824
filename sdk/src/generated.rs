//! Checks that a version has the layout that generated code was built for.

use cairn_bundle::guard::{Claims, Guard};
use cairn_bundle::ir::Type;
use cairn_bundle::typed_name::TypedName;
use cairn_bundle::value::Names as _;

use crate::report::Read;
use crate::{Error, Result, Version};

impl Version {
    /// Reads parameters for generated code: `Params(version.param_reader(&TYPED_PARAMS))`. A missing or
    /// incompatible parameter yields `None`, which health gates count as an error.
    pub fn param_reader<'a>(&'a self, names: &'a [&str]) -> impl Fn(u16) -> Option<i64> + 'a {
        move |index| self.param_raw(self.typed_param_index(names.get(usize::from(index))?).ok()??)
    }

    /// As [`Version::param_index`], for a [`TypedName`].
    ///
    /// # Errors
    /// `Layout` if the parameter has another type, or its enum value another index.
    #[doc(hidden)]
    pub fn typed_param_index(&self, name: &str) -> Result<Option<u16>> {
        let (typed, image) = (TypedName::parse(name), self.image());
        let Some(param) = image.param_index(typed.name()).and_then(|at| image.param(at)) else {
            return Ok(self.counted_param(typed.name(), None));
        };
        let raw = self.param_raw(param.index).unwrap_or_default();
        let text = match param.slot.ty {
            Type::Enum(of) => u32::try_from(raw).ok().and_then(|at| image.enum_value(of, at)),
            _ => None,
        };
        let index = match typed.accepts(param.slot.ty, raw, text.unwrap_or_default()) {
            true => Ok(Some(param.index)),
            false => Err(self.layout_error(format!("the type of the parameter `{}`", param.name))),
        };
        self.counted(Read::Param, index)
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
