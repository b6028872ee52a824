// Tests of package native that the shared cases cannot express. They use the agent at CAIRN_ADDR and CAIRN_GAMES.
package main

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"cairn.example/cairn"
	"cairn.example/cairn/native"
	"cairn.test/driver/cases"
)

var background = context.Background()

func bossKill() *cases.BossKillContext {
	given := words{"now": "1", "level": "50", "zone": "1", "first": "1", "took": "0", "share": "0", "born": "0"}
	return generated("boss_kill", given).(*cases.BossKillContext)
}

func TestABundleNeedsNoAgentAndAnswersLikeOne(t *testing.T) {
	local := must(native.Open(native.Options{Path: "cases.bundle", Channel: "cases/test"}))
	defer local.Finish()
	remote := must(cairn.Open(background, cairn.Options{}))
	defer remote.Finish()
	if local.AgentIsRunning() || !remote.AgentIsRunning() {
		t.Fatal("a bundle has no agent, and a socket has one")
	}
	kill, reused, inPlace := bossKill(), cairn.Answer{}, cairn.Misses{"later": {"sword": 3}}
	stored := cairn.Misses{"later": {"sword": 3}}
	for seed := uint64(1); seed < 200; seed++ {
		kill.Seed(seed)
		expected := must(remote.Eval(background, cairn.WithMisses(kill, stored)))[0]
		must(0, []*cairn.Rules{local, remote}[seed%7/6].EvalInto(background, &reused, cairn.WithMisses(kill, inPlace)))
		stored, reused.Version = expected.Misses, expected.Version
		if !reflect.DeepEqual(reused, expected) || !reflect.DeepEqual(inPlace, stored) {
			t.Fatalf("seed %d: %v with %v, expected %v", seed, reused, inPlace, expected)
		}
	}
	if _, hasPity := stored["chest"]["crown"]; !hasPity {
		t.Fatal("no pity was counted")
	}
}

func TestAWarmEvaluationAllocatesNothingWithOrWithoutASeed(t *testing.T) {
	rules := must(native.Open(native.Options{Channel: "cases/dev"}))
	defer rules.Finish()
	if !rules.AgentIsRunning() {
		t.Fatal("no agent")
	}
	for _, hasSeed := range []bool{true, false} {
		kill, answer, seed, coins := bossKill(), cairn.Answer{}, uint64(0), int64(0)
		withPity := cairn.WithMisses(kill, cairn.Misses{})
		evaluate := func() {
			if seed++; hasSeed {
				kill.Seed(seed)
			}
			before := answer.Seed
			must(0, rules.EvalInto(background, &answer, withPity))
			if answer.Seed == before || hasSeed != (answer.Seed == seed) {
				t.Fatalf("the seed is %d after %d", answer.Seed, before)
			}
			credit, _ := cases.DecodeCreditOutcome(answer.Outcomes[0].Raw())
			coins += credit.Coins
		}
		testing.AllocsPerRun(1_000, evaluate)
		if count := testing.AllocsPerRun(1_000, evaluate); count != 0 || coins == 0 {
			t.Fatalf("%v allocations, %d coins", count, coins)
		}
	}
}

func TestAnErrorLeavesNoEarlierResult(t *testing.T) {
	rules := must(native.Open(native.Options{Channel: "cases/dev"}))
	var answer cairn.Answer
	good := cairn.WithMisses(bossKill(), nil)
	fields := map[string]any{"level": 101, "zone": "crypt", "first": false, "took": "0s", "share": 0, "born": cairn.Raw(0)}
	for expected, bad := range map[string]cairn.Context{"nobody": cairn.Question{On: "nobody"}, "101": cairn.Question{On: "boss_kill", Fields: fields}, "`pity`": bossKill()} {
		must(0, rules.EvalInto(background, &answer, good))
		err := rules.EvalInto(background, &answer, bad)
		if err == nil || !strings.Contains(err.Error(), expected) || answer.Err != err || len(answer.Fired)+len(answer.Outcomes) != 0 {
			t.Fatalf("%v: %v", err, answer)
		}
	}
	pin, snapshot := must(rules.Pinned()), rules.Version()
	rules.Finish()
	_, pinError := rules.Pinned()
	for _, err := range []error{pinError, rules.EvalInto(background, &answer, good), rules.Signal(background, true, "")} {
		if !errors.Is(err, cairn.ErrClosed) {
			t.Fatal(err)
		}
	}
	// Pins and snapshots outlive their rules.
	must(0, pin.EvalInto(background, &answer, good))
	must(0, pin.Close())
	if _, ok := snapshot.Table("weapons"); !ok {
		t.Fatal("no table")
	}
}

func TestOpeningNamesWhatIsWrong(t *testing.T) {
	for expected, options := range map[string]native.Options{
		"Options.Channel": {},
		"NUL":             {Channel: "cases/\x00"},
		"other":           {Path: "cases.bundle", Channel: "other/test"},
	} {
		if _, err := native.OpenWhenReady(background, options); err == nil || !strings.Contains(err.Error(), expected) {
			t.Errorf("%s: %v", expected, err)
		}
	}
	ended, cancel := context.WithCancel(background)
	cancel()
	missing := native.Options{Channel: "cases/missing"}
	for _, options := range []native.Options{missing, {Path: "later", Channel: "cases/dev"}} {
		if _, err := native.OpenWhenReady(ended, options); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	missing.Fallback = "cases.bundle"
	must(native.Open(missing)).Finish()
}

func TestOneParameterEqualsThatOfAllForEveryKindOfPlayer(t *testing.T) {
	local, remote := must(native.Open(native.Options{Channel: "cases/dev"})), must(cairn.Open(background, cairn.Options{}))
	defer local.Finish()
	defer remote.Finish()
	players := []string{"", "17", "+17", "-1", "18446744073709551615", "18446744073709551616", "ann", "é", strings.Repeat("x", 64),
		strings.Repeat("xy", 100), "123E4567-e89b-12d3-a456-426614174000", "123e4567e89b12d3a456426614174000", "123e4567-e89b"}
	variants := map[string]bool{}
	for _, rules := range []*cairn.Rules{local, remote} {
		for _, player := range players {
			for _, at := range []time.Time{{}, time.UnixMilli(1), time.UnixMilli(1795208399999)} {
				all, id := must(rules.For(background, player, at)), must(cairn.PlayerID(player))
				for _, name := range []string{"season", "spawns", "bonus"} {
					value, variant, err := rules.ParamFor(background, name, id, at)
					if expected, _ := all.Param(name); err != nil || id != all.Player() || value != expected || variant != all.Variant(name) {
						t.Fatalf("%s for %q (%d): %v, %s, %v; expected %v", name, player, id, value, variant, err, expected)
					}
					variants[variant] = true
				}
			}
		}
		if _, _, err := rules.ParamFor(background, "nobody", 1, time.Time{}); !errors.Is(err, cairn.ErrNoParam) {
			t.Fatal(err)
		}
	}
	if !variants["testers"] {
		t.Fatal("no override applied")
	}
}
