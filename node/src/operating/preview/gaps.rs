//! The differences between two versions that a sample of recent inputs does not show.

use std::collections::BTreeSet;

use cairn_authoring::plan::{self, odds};
use cairn_authoring::version::Version;
use cairn_client::Client;
use cairn_client::compare::{self, SMALL_ENVELOPE_BYTES};
use cairn_gossip::BundleRef;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::Loot;
use cairn_ruleset::plan::{Kind, Plan};
use cairn_types::failure::Failure;
use cairn_types::preview::{Factor, Totals};

#[derive(Default)]
pub(super) struct Gaps {
    /// Descriptions of the changes that the preview does not cover.
    pub(super) not_examined: Vec<String>,
    /// The items that only the candidate has.
    pub(super) items_added: BTreeSet<String>,
    /// The items that only the live version has.
    pub(super) items_removed: BTreeSet<String>,
    /// A finding for each item that exceeds the limit on odds at a later date or during a timer.
    pub(super) upcoming: Vec<String>,
    /// The candidate's overrides that start or end later, or depend on a timer.
    pub(super) scheduled: Vec<String>,
}

impl Gaps {
    /// Downloads and compares the versions. A failure is reported as a gap.
    pub(super) async fn find(
        client: &Client,
        [live, candidate]: [&BundleRef; 2],
        totals: &Totals,
        odds_max: Option<Factor>,
    ) -> Gaps {
        let rules_only = live.envelope_bytes.max(candidate.envelope_bytes) > SMALL_ENVELOPE_BYTES;
        let open = async |bundle: &BundleRef| {
            let contents = compare::download(client, bundle, rules_only).await?;
            Ok::<_, Failure>(Version::of(bundle, contents))
        };
        let both = tokio::try_join!(open(live), open(candidate));
        let gaps = both.and_then(|(old, new)| Gaps::between([&old, &new], totals, odds_max));
        let mut gaps = gaps.unwrap_or_else(|failure| Gaps {
            not_examined: vec![format!("everything outside the sample: {}", failure.message)],
            ..Gaps::default()
        });
        let content = "data tables, files, scheduled overrides, and text and list parameters";
        gaps.not_examined.extend(rules_only.then(|| content.to_owned()));
        gaps
    }

    fn between(
        both: [&Version; 2],
        totals: &Totals,
        odds_max: Option<Factor>,
    ) -> Result<Gaps, Failure> {
        let comparison = plan::quick_compare(both[0], both[1])?;
        let [old_items, new_items] = both.map(|version| items(&version.contents));
        let mut not_examined = odds::outside_rules(&comparison);
        not_examined.extend(unsampled(comparison.plan(), &both[1].contents, totals));
        let mut upcoming = Vec::new();
        if odds_max.is_some() && totals.sum(|one| one.refused) > 0 {
            not_examined.push(
                "upcoming dates and timers, because the version refuses inputs; use `cairn plan`"
                    .to_owned(),
            );
        } else if let Some(max) = odds_max {
            let (rules, mut reported) =
                (odds::of_rules(both, plan::instant(None)?), BTreeSet::new());
            let later = rules.changes.iter().filter(|one| one.when.is_some());
            let over = later.filter(|one| {
                max.is_exceeded_by(one.factor_min()) && reported.insert(one.item.clone())
            });
            upcoming.extend(over.map(|one| format!("{}, limit {max}", odds::line(one))));
            not_examined.extend(rules.not_examined);
        }
        Ok(Gaps {
            not_examined,
            items_added: &new_items - &old_items,
            items_removed: &old_items - &new_items,
            upcoming,
            scheduled: scheduled(&both[1].contents, plan::instant(None)?),
        })
    }
}

fn scheduled(candidate: &Contents, now_ms: i64) -> Vec<String> {
    let pending =
        candidate.targeted_overrides().into_iter().filter(|one| match one.when.until_ms {
            Some(until) => until > now_ms,
            None => one.when.from_ms > Some(now_ms) || one.when.during.is_some(),
        });
    pending.map(|one| format!("param.{} = {} {}", one.param, one.value, one.phrase)).collect()
}

fn items(contents: &Contents) -> BTreeSet<String> {
    let entries = contents.tables.iter().flat_map(|table| &table.entries);
    let items = entries.filter_map(|entry| match &entry.loot {
        Loot::Item(item) => Some(item.clone()),
        Loot::Table(_) => None,
    });
    items.collect()
}

/// The triggers without inputs, and the changed rules and loot tables that the inputs do not cover.
fn unsampled(plan: &Plan, candidate: &Contents, totals: &Totals) -> Vec<String> {
    let triggers = candidate.fragments.iter().map(|code| candidate.on_name(code.meta.on));
    let idle: BTreeSet<String> = triggers.filter(|on| !totals.triggers.contains_key(on)).collect();
    let idle = (!idle.is_empty() && !plan.changes.is_empty())
        .then(|| format!("triggers without recent inputs: {}", Vec::from_iter(idle).join(", ")));
    let differing = || totals.triggers.values().filter(|one| one.differing > 0);
    let changes = plan.changes.iter().filter_map(|change| {
        let gap = match change.kind {
            Kind::LootTable => "direct rolls, pity, and entries that are rare or not yet eligible",
            Kind::Rule if !differing().any(|one| one.rules.contains_key(&change.name)) => {
                "no recent input shows its change"
            }
            Kind::Fragment if differing().next().is_none() => "no recent input shows its change",
            _ => return None,
        };
        Some(format!("{} {}: {gap}", change.kind.word(), change.name))
    });
    idle.into_iter().chain(changes).collect()
}
