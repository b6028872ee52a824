//! Emits `Params::resolve`, which applies targeted overrides as [`Targeting::resolve`] does.

use std::fmt::Write;

use super::Fields;
use crate::ir::{Program, Type};
use crate::targeting::{Condition, Members, SHARE_ALL, Targeting};

pub(super) fn resolve(
    text: &mut String,
    program: &Program,
    targeting: &Targeting,
    params: &Fields,
    variants: &str,
) {
    let ty = &params.ty;
    put!(text, "    /// The variant of each parameter whose value comes from a targeted override.");
    put!(
        text,
        "    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]\n    pub struct {variants} {{"
    );
    for name in targeting.slots.keys().map(|slot| &params.names[usize::from(*slot)]) {
        put!(text, "        /// `None` if no targeted override applies.");
        put!(text, "        pub {name}: ::core::option::Option<&'static str>,");
    }
    put!(
        text,
        "    }}
    impl {ty} {{
        /// Returns the values and variants for a player (0 for none) at a time. `active` tells whether a timer is active.
        pub fn resolve(
            zone: ::core::option::Option<&str>, shard: ::core::option::Option<&str>,
            player: u64, now_ms: i64, active: impl ::core::ops::Fn(&str) -> bool,
        ) -> ({ty}, {variants}) {{
            let (mut params, mut variants) = ({ty}::at(zone, shard), {variants}::default());"
    );
    for (at, audience) in targeting.audiences.iter().enumerate() {
        let test = match &audience.members {
            Members::Players(ids) => format!("<[u64]>::binary_search(&{ids:?}, &player).is_ok()"),
            Members::Share { salt, share } => in_share(*salt, *share),
        };
        put!(text, "            let audience_{at} = {test};");
    }
    for (slot, overrides) in &targeting.slots {
        let (name, slot) = (&params.names[usize::from(*slot)], params.slots[usize::from(*slot)]);
        for (at, one) in overrides.iter().enumerate() {
            let keyword = if at == 0 { "if" } else { "} else if" };
            let cast = if slot.ty == Type::Bool { " != 0" } else { "" };
            put!(text, "            {keyword} {} {{", condition(program, targeting, &one.when));
            put!(text, "                params.{name} = {}{cast};", one.raw().unwrap_or(0));
            put!(text, "                variants.{name} = Some({:?});", one.variant);
        }
        text.push_str("            }\n");
    }
    text.push_str("            (params, variants)\n        }\n    }\n");
}

fn in_share(salt: u64, share: u32) -> String {
    format!("player != 0 && scale(draw(player, {salt}, 0), {SHARE_ALL}) < {share}")
}

fn condition(program: &Program, targeting: &Targeting, when: &Condition) -> String {
    let arm = when.arm.map(|(at, arm)| {
        let (of, arm) = (&targeting.experiments[usize::from(at)], usize::from(arm));
        let [start, end, total] = [arm, arm + 1, of.arms.len()]
            .map(|count| of.arms[..count].iter().map(|arm| arm.1).sum::<u32>());
        let (enrolled, salt) = (in_share(of.salt, of.share), of.salt);
        format!(
            "{enrolled} && ({start}..{end}u64).contains(&scale(draw(player, {salt}, 1), {total}))"
        )
    });
    let tests = [
        when.scope.zone.as_ref().map(|zone| format!("zone == Some({zone:?})")),
        when.scope.shard.as_ref().map(|shard| format!("shard == Some({shard:?})")),
        when.from_ms.map(|at| format!("now_ms >= {at}")),
        when.until_ms.map(|at| format!("now_ms < {at}")),
        when.during.map(|at| format!("active({:?})", program.timers[usize::from(at)].name)),
        when.audience.map(|at| format!("audience_{at}")),
        arm,
    ];
    tests.into_iter().flatten().collect::<Vec<_>>().join(" && ")
}
