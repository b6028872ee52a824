//! The long-run distribution of a Markov chain, by sparse state elimination (Grassmann, Taksar and Heyman).
//!
//! The method never subtracts, so it keeps the precision of `f64`. Iterating instead would not converge for a
//! rare entry with a hard pity, whose chain is almost periodic.

use std::collections::BTreeMap;

/// Every state returns to state 0 with this probability. That makes any chain irreducible, and changes no
/// result by as much as a rounding error.
const RESTART: f64 = 1e-100;

/// Returns the share of time that a chain from state 0 spends in each state. `rows[from][to]` is the
/// probability of a transition. `spend` is charged for every update, and can end the computation.
pub(super) fn solve<E>(
    mut rows: Vec<BTreeMap<usize, f64>>,
    mut spend: impl FnMut(usize) -> Result<(), E>,
) -> Result<Vec<f64>, E> {
    // For each state, its predecessors with a lower number, and its visits per visit of theirs.
    let mut inflows = vec![Vec::new(); rows.len()];
    for from in (0..rows.len()).rev() {
        let mut row = std::mem::take(&mut rows[from]);
        *row.entry(0).or_default() += RESTART;
        // Later states lead only to lower ones by now, so each can be replaced by its successors.
        while let Some(last) = row.last_entry().filter(|last| *last.key() > from) {
            let (via, probability) = last.remove_entry();
            spend(rows[via].len())?;
            let visits = probability / rows[via].values().sum::<f64>();
            inflows[via].push((from, visits));
            for (to, onward) in &rows[via] {
                *row.entry(*to).or_default() += visits * onward;
            }
        }
        row.remove(&from);
        rows[from] = row;
    }
    let mut shares = vec![1.0];
    for inflow in inflows.iter().skip(1) {
        shares.push(inflow.iter().map(|(from, visits)| shares[*from] * visits).sum::<f64>());
    }
    let total: f64 = shares.iter().sum();
    Ok(shares.iter().map(|share| share / total).collect())
}

#[cfg(test)]
mod tests {
    #[test]
    fn transient_states_and_periodic_classes_get_their_share_of_time() {
        // State 0 leads to the absorbing state 1, or to the cycle of 2 and 3.
        let rows = vec![
            [(1, 0.25), (2, 0.75)].into(),
            [(1, 1.0)].into(),
            [(3, 1.0)].into(),
            [(2, 1.0)].into(),
        ];
        let shares = super::solve(rows, |_| Ok::<(), ()>(())).unwrap();
        for (share, expected) in shares.iter().zip([0.0, 0.25, 0.375, 0.375]) {
            assert!((share - expected).abs() < 1e-15, "{shares:?}");
        }
    }
}
