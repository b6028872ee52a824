// Answers the shared cases with the module and the types that `cairn codegen` wrote.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"cairn.example/cairn"
	"cairn.test/driver/cases"
)

func plain(value cairn.Value) string {
	switch value.Kind {
	case cairn.Bool:
		return strconv.FormatBool(value.Bool())
	case cairn.Enum, cairn.Symbol:
		return value.Text
	default:
		return strconv.FormatInt(value.Raw, 10)
	}
}

// serveRequests sends four requests through the middleware, on a real server.
func serveRequests(rules *cairn.Rules) string {
	rules.ServeRequests(cairn.ServiceOptions{Timeout: time.Minute})
	server := httptest.NewUnstartedServer(rules.Middleware(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		_ = response.(http.Flusher)
		switch request.URL.Path {
		case "/hijack":
			conn, _, _ := response.(http.Hijacker).Hijack()
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
			conn.Close()
			return
		case "/panic":
			panic("a bug")
		case "/expected":
			cairn.RequestOf(request.Context()).SetOK(true)
		}
		response.WriteHeader(http.StatusServiceUnavailable)
	})))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	defer server.Close()
	statuses := ""
	for _, path := range []string{"/hijack", "/panic", "/busy", "/expected"} {
		if response, err := http.Post(server.URL+path, "", nil); err == nil {
			statuses += strconv.Itoa(response.StatusCode)
			response.Body.Close()
		}
	}
	return strings.Replace(statuses, "200503503", "served", 1)
}

func fallen(drops []cairn.Drop) string {
	all := make([]string, len(drops))
	for at, drop := range drops {
		all[at] = fmt.Sprintf("%s*%d", drop.Item, drop.Count)
	}
	return strings.Join(all, ",")
}

func missed(misses cairn.Misses) string {
	all := ""
	for table, entries := range misses {
		for entry, count := range entries {
			if count > 0 {
				all += fmt.Sprintf(" %s.%s=%d", table, entry, count)
			}
		}
	}
	if all == "" {
		return ""
	}
	return " ; pity" + all
}

var needs = regexp.MustCompile("needs (?:the counter )?`([^`]+)`")

func refusal(err error) string {
	if problem, ok := err.(*cairn.Problem); ok && problem.Code == "missing-input" {
		return "omitted " + needs.FindStringSubmatch(problem.Detail)[1]
	}
	return "refused"
}

func decided(answer cairn.Answer) string {
	if answer.Err != nil {
		return refusal(answer.Err)
	}
	all := "fired=" + strings.Join(answer.Fired, ",")
	if len(answer.Off) > 0 {
		all += " off=" + strings.Join(answer.Off, ",")
	}
	for _, outcome := range answer.Outcomes {
		audience := "caller"
		if outcome.Broadcast {
			audience = "cluster"
		}
		all += fmt.Sprintf(" ; %s %s %s", outcome.Rule, outcome.Label, audience)
		if len(outcome.Drops) > 0 {
			all += " loot=" + fallen(outcome.Drops)
		}
		for _, value := range outcome.Values {
			all += " " + value.Name + "=" + plain(value)
		}
		// The generated type of the label takes the outcome as it is.
		if outcome.Label == cases.CreditOutcomeLabel {
			credit, ok := cases.DecodeCreditOutcome(outcome.Raw())
			if !ok || credit.Coins != outcome.Raw()["coins"] {
				return "the generated type has other values"
			}
		}
	}
	return all + missed(answer.Misses)
}

type words map[string]string

func (words words) number(name string) int64 {
	number, _ := strconv.ParseInt(words[name], 10, 64)
	return number
}

func (words words) unsigned(name string) uint64 {
	number, _ := strconv.ParseUint(words[name], 10, 64)
	return number
}

func (words words) has(name string) bool { return words[name] != "" }

// generatedContext has the setters that all triggers share.
type generatedContext interface {
	cairn.Context
	Seed(uint64)
	Player(uint64)
	NowMs(int64) error
	RateLogins(uint64)
	RatePresents(uint64)
	ActiveNightHunt(bool)
	ActiveTide(bool)
	ActiveBell(bool)
}

var generatedContexts = map[string]func() generatedContext{
	"boss_kill": func() generatedContext { return cases.NewBossKillContext() },
	"login":     func() generatedContext { return cases.NewLoginContext() },
	"redeem":    func() generatedContext { return cases.NewRedeemContext() },
}

// generated returns nil if a value does not fit its setter.
func generated(on string, words words) cairn.Context {
	one := generatedContexts[on]()
	for name, set := range map[string]func(uint64){"seed": one.Seed, "player": one.Player, "rate.logins": one.RateLogins, "rate.presents": one.RatePresents} {
		if words.has(name) {
			set(words.unsigned(name))
		}
	}
	for name, set := range map[string]func(bool){"active.night_hunt": one.ActiveNightHunt, "active.tide": one.ActiveTide, "active.bell": one.ActiveBell} {
		if words.has(name) {
			set(words[name] == "1")
		}
	}
	checked := map[string]func(int64) error{}
	if kill, ok := one.(*cases.BossKillContext); ok {
		checked = map[string]func(int64) error{"level": kill.SetLevel, "took": kill.SetTook, "share": kill.SetShare, "born": kill.SetBorn}
		checked["zone"] = func(raw int64) error { return kill.SetZone(cases.Zone(raw)) }
		checked["first"] = func(raw int64) error { return kill.SetFirst(raw == 1) }
	}
	checked["now"] = one.NowMs
	for name, set := range checked {
		if words.has(name) && set(words.number(name)) != nil {
			return nil
		}
	}
	return one
}

func question(on string, words words, misses cairn.Misses) cairn.Question {
	asked := cairn.Question{
		On:     on,
		Fields: map[string]any{},
		Seed:   words.unsigned("seed"),
		Player: words.unsigned("player"),
		Rates:  map[string]uint64{},
		Active: map[string]bool{},
		Misses: misses,
	}
	if words.has("now") {
		asked.Now = time.UnixMilli(words.number("now"))
	}
	for name, raw := range words {
		kind, rest, ok := strings.Cut(name, ".")
		switch {
		case ok && kind == "rate":
			asked.Rates[rest] = words.unsigned(name)
		case ok && kind == "active":
			asked.Active[rest] = raw == "1"
		case name != "now" && name != "seed" && name != "player" && name != "count" && name != "on" && name != "pity":
			asked.Fields[name] = cairn.Raw(words.number(name))
		}
	}
	return asked
}

// draw evaluates or rolls by name and through generated code, as far as each can express the ask. Both must agree.
func draw(ctx context.Context, rules *cairn.Rules, kind, what string, words words, misses cairn.Misses) string {
	on, omitsPity := what, words["pity"] == "omitted"
	if kind == "roll" {
		on = words["on"]
	}
	once := func(isGenerated bool) (string, uint64) {
		var asked cairn.Context = question(on, words, misses)
		if isGenerated {
			if asked = generated(on, words); asked == nil {
				return "refused", 0
			} else if !omitsPity {
				asked = cairn.WithMisses(asked, misses)
			}
		}
		if kind == "eval" {
			answers, err := rules.Eval(ctx, asked)
			if err != nil {
				return refusal(err), 0
			}
			return decided(answers[0]), answers[0].Seed
		}
		roll := cairn.Roll{Table: what, Count: uint32(words.number("count")), Context: asked}
		if on == "" {
			roll.Context, roll.Seed, roll.Misses = nil, words.unsigned("seed"), misses
		}
		rolled, err := rules.Roll(ctx, roll)
		if err != nil {
			return refusal(err), 0
		}
		return "loot=" + fallen(rolled.Drops) + missed(rolled.Misses), rolled.Seed
	}
	run := func(isGenerated bool) string {
		first, seed := once(isGenerated)
		if words.has("seed") {
			return first
		}
		_, other := once(isGenerated)
		words["seed"] = fmt.Sprint(seed)
		defer delete(words, "seed")
		if replay, same := once(isGenerated); seed == other || same != seed || replay != first {
			return fmt.Sprint(first, " with the seeds ", seed, other, same, ", and then ", replay)
		}
		return "fresh"
	}
	if generatedContexts[on] == nil {
		return run(false)
	}
	typed := run(true)
	// The tests of reports count the evaluations of such a complete ask.
	isComplete := words.has("now") && words.has("seed") && words.has("player") && words.has("rate.logins")
	if isComplete || omitsPity || words["seed"] == "0" || words["player"] == "0" {
		return typed
	}
	if byName := run(false); byName != typed {
		return typed + ", but by name " + byName
	}
	return typed
}

func forPlayer(version *cairn.Version, kind, what string) string {
	shown := "refused"
	if kind == "player" {
		return fmt.Sprint(version.Player())
	} else if kind == "value_for" {
		shown = content(version, "value", what, nil)
	} else if value, ok := version.Param(what); ok {
		shown = plain(value)
	}
	if shown == "refused" {
		return shown
	}
	return shown + " variant=" + version.Variant(what)
}

func answer(rules *cairn.Rules, kind, what string, words words, misses cairn.Misses) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if kind == "serve" {
		return serveRequests(rules)
	}
	if kind == "idle" {
		rules.Idle()
		return "idle"
	}
	if kind == "outlive" {
		_ = rules.Close()
		if _, err := rules.Eval(ctx); err != cairn.ErrClosed || rules.Connected() {
			panic("the rules are still open")
		}
		time.Sleep(4 * time.Second)
		os.Exit(0)
	}
	if kind == "fail" {
		if what == "exiting" {
			os.Exit(1)
		}
		panic(what)
	}
	if kind == "signal" {
		if err := rules.Signal(ctx, false, what); err != nil {
			return err.Error()
		}
		return "signalled"
	}
	if kind == "param" {
		version := rules.Version()
		coins, _ := cases.Params{Read: version.Reader(cases.TypedParams[:])}.Coins()
		value, known := version.Param("coins")
		if !known || coins != value.Raw {
			return "the generated type has other parameters"
		}
		if value, known = version.Param(what); !known {
			return "none"
		}
		return plain(value)
	}
	if kind == "player" || strings.HasSuffix(kind, "_for") {
		player := must(url.PathUnescape(words["player"] + words["text"]))
		version, err := rules.For(ctx, player, time.UnixMilli(words.number("now")))
		if err != nil {
			return "refused"
		}
		return forPlayer(version, kind, what)
	}
	if kind == "eval" || kind == "roll" {
		return draw(ctx, rules, kind, what, words, misses)
	}
	return content(rules.Version(), kind, what, words)
}

func main() {
	os.Exit(serve())
}

// serve answers requests, and returns the exit code.
func serve() int {
	places, changes := map[string]*cairn.Rules{}, map[string]<-chan struct{}{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		parts := strings.Fields(lines.Text())
		given, misses, place := words{}, cairn.Misses{}, "/"
		for _, word := range parts[2:] {
			name, value, _ := strings.Cut(word, "=")
			if pity := strings.Split(name, "."); len(pity) == 3 && pity[0] == "pity" {
				count, _ := strconv.ParseUint(value, 10, 32)
				if misses[pity[1]] == nil {
					misses[pity[1]] = map[string]uint32{}
				}
				misses[pity[1]][pity[2]] = uint32(count)
			} else if name == "at" {
				place = value
			} else {
				given[name] = value
			}
		}
		if places[place] == nil {
			var zone, shard *string
			if zoneName, shardName, isNamed := strings.Cut(place, "/"); isNamed {
				zone, shard = &zoneName, &shardName
			}
			rules := must(open(os.Args[1], os.Args[2], zone, shard))
			defer rules.Close()
			places[place], changes[place] = rules, rules.Changed()
		}
		if lines.Text() == "fail returning" {
			return 1
		}
		switch rules := places[place]; parts[0] {
		case "pin":
			places[parts[1]] = must(rules.Pinned())
			fmt.Println("pinned")
		case "tick":
			fmt.Println("unchanged")
		case "share":
			fmt.Println(share(rules, changes[place]))
		case "stop":
			stop(rules)
		default:
			fmt.Println(answer(rules, parts[0], parts[1], given, misses))
		}
	}
	for _, rules := range places {
		rules.Finish()
	}
	return 0
}
