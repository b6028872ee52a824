//! Narrows an agent's status to one channel. It works on JSON, which may have the fields of a newer agent.

use serde_json::Value;

/// The lists that repeat the messages of `findings`.
const MESSAGES: [&str; 3] = ["problems", "warnings", "game_warnings"];

/// Removes what concerns only other channels, or their hosts. What concerns the fleet or a controller stays.
/// `generation` is the channel's current one.
pub(super) fn retain_channel(status: &mut Value, channel: &str, generation: u64) {
    let is_other = |entry: &Value| entry["channel"].as_str().is_some_and(|name| name != channel);
    let is_relevant = |member: &Value| {
        let served = member["channels"].as_array().map_or(&[][..], Vec::as_slice);
        let may_serve = served.is_empty() || member["channels_truncated"] == true;
        may_serve || member["controller"] == true || !served.iter().all(is_other)
    };
    let dropped = extract(status, "members", |member| !is_relevant(member));
    let has = |members: &[Value], name: &Value| {
        name.is_string() && members.iter().any(|one| one["name"] == *name)
    };
    // Two nodes may have one name.
    let mut kept = status["members"].as_array().cloned().unwrap_or_default();
    kept.push(serde_json::json!({"name": status["name"]}));
    // A member has one finding for all its channels, which names only one of them.
    let is_ill = |member: &&Value| {
        let mut served =
            member["channels"].as_array().into_iter().flatten().filter(|one| !is_other(one));
        served.any(|one| {
            !one["rejected"].is_null() || one["active_generation"].as_u64() < Some(generation)
        })
    };
    let ill: Vec<Value> = kept.iter().filter(is_ill).cloned().collect();
    let findings = extract(status, "findings", |finding| {
        let is_shared =
            ["version_rejected", "member_lagging"].iter().any(|code| finding["code"] == *code);
        (is_other(finding) && !(is_shared && has(&ill, &finding["node"])))
            || (finding["channel"].is_null()
                && has(&dropped, &finding["node"])
                && !has(&kept, &finding["node"]))
    });
    for list in MESSAGES {
        extract(status, list, |message| findings.iter().any(|one| one["message"] == *message));
    }
    let narrow = |node: &mut Value| {
        let fields = node.as_object_mut().into_iter().flatten();
        let lists = fields.filter(|(name, _)| *name != "findings").map(|(_, list)| list);
        lists
            .filter_map(Value::as_array_mut)
            .for_each(|list| list.retain(|entry| !is_other(entry)));
    };
    narrow(status);
    status.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten().for_each(narrow);
}

fn extract(status: &mut Value, list: &str, is_dropped: impl Fn(&Value) -> bool) -> Vec<Value> {
    let list = status.get_mut(list).and_then(Value::as_array_mut);
    list.map_or_else(Vec::new, |list| list.extract_if(.., |entry| is_dropped(entry)).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn findings_of_the_fleet_and_of_the_channels_hosts_stay() {
        let member = |name, channel| json!({"name": name, "channels": [{"channel": channel}]});
        let finding = |message, node: Option<&str>, channel: Option<&str>| json!({"message": message, "node": node, "channel": channel});
        let mut status = json!({
            "name": "own",
            "channels": [{"channel": "g/prod"}, {"channel": "g/staging"}],
            "members": [member("p", "g/prod"), member("s", "g/staging")],
            "findings": [
                finding("etcd", None, None),
                finding("p is down", Some("p"), None),
                finding("s is down", Some("s"), None),
                finding("staging lags", Some("own"), Some("g/staging")),
            ],
            "problems": ["etcd", "p is down", "s is down", "staging lags"],
        });
        retain_channel(&mut status, "g/prod", 2);
        assert_eq!(status["problems"], json!(["etcd", "p is down"]));
        assert_eq!(status["members"], json!([member("p", "g/prod")]));
        assert_eq!(status["channels"], json!([{"channel": "g/prod"}]));
    }

    #[test]
    fn a_host_that_lags_on_both_channels_fails_the_check_of_each() {
        for (active, problems) in [(1, json!(["h lags"])), (2, json!([]))] {
            let channels = json!([{"channel": "g/prod", "active_generation": active}, {"channel": "g/staging"}]);
            let mut status = json!({
                "members": [{"name": "h", "channels": channels}],
                "findings": [{"code": "member_lagging", "message": "h lags", "node": "h", "channel": "g/staging"}],
                "problems": ["h lags"],
            });
            retain_channel(&mut status, "g/prod", 2);
            assert_eq!(status["problems"], problems);
            assert_eq!(status["findings"][0]["message"], problems[0], "the cause must be shown");
        }
    }
}
