// Prints the content of two versions; clients.rs has the expected output.
package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn.example/cairn"
)

func spell(values ...cairn.Value) string {
	var words []string
	for _, value := range values {
		if value.Text == "" {
			value.Text = strconv.FormatInt(value.Raw, 10)
		}
		words = append(words, value.Text)
	}
	return strings.Join(words, " ")
}

func show(version *cairn.Version) {
	motd, _ := version.Text("motd")
	rates, _ := version.List("rates")
	fmt.Printf("%s\n%s [%s]\n", version.Version, motd, spell(rates...))
	weapons, _ := version.Table("weapons")
	tiers, _ := version.Table("tiers")
	for _, table := range []*cairn.Table{weapons, tiers} {
		for at := 0; at < table.Len(); at++ {
			row, _ := table.Row(table.At(at).Key().Text)
			var cells []string
			for column := range table.Columns {
				if cell, ok := row.Get(table.Columns[column].Name); ok {
					cells = append(cells, spell(cell))
				} else if items, ok := row.AppendList(nil, column); ok {
					cells = append(cells, "["+spell(items...)+"]")
				} else {
					cells = append(cells, "-")
				}
			}
			fmt.Println(strings.Join(cells, "|"))
		}
	}
	levels, _ := version.Table("levels")
	found, wrong := 0, 0
	count := func(_ cairn.Row, ok bool) {
		if ok {
			wrong++
		}
	}
	for level := int64(-200); level < 3000; level++ {
		if row, ok := levels.RowInt(level); ok && row.Key().Raw == level {
			found++
		}
	}
	count(levels.RowInt(2400))
	count(levels.Row(""))
	count(weapons.Row("axe"))
	count(tiers.RowInt(1))
	fmt.Printf("%d levels by key, %d wrong keys\n%s\n", found, wrong, strings.Join(version.Files(), ","))
	text, _ := version.File("config/server.txt")
	bytes, _ := version.File("config/map.bin")
	sum := 0
	for _, one := range []byte(bytes) {
		sum += int(one)
	}
	fmt.Println(text, sum)

	items := make([]cairn.Value, 0, 2)
	if count := testing.AllocsPerRun(100, func() {
		row, _ := weapons.Row("axe/great")
		row.Get("note")
		row.AppendList(items, 4)
	}); count > 0 {
		log.Fatalf("a lookup allocates %v times", count)
	}
}

func main() {
	rules, err := cairn.Open(context.Background(), cairn.Options{Zone: cairn.Somewhere("eu")})
	if err != nil {
		log.Fatal(err)
	}
	first, changed := rules.Version(), rules.Changed()
	fmt.Println("ready")
	<-changed
	answers, err := rules.Eval(context.Background(), cairn.Question{On: "kill"})
	if err != nil {
		log.Fatal(err)
	}
	show(first)
	show(answers[0].Version)
	few, err := cairn.Open(context.Background(), cairn.Options{Content: []string{"tiers"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(strings.Join(few.Version().Tables(), ","), len(few.Version().Files()))

	defer time.AfterFunc(time.Minute, func() { log.Fatal("no scheduled change") }).Stop()
	<-rules.Changed()
	<-rules.Changed()
	kept := rules.Version()
	rules.Finish()
	for seen := map[string]bool{}; len(seen) < 2; time.Sleep(time.Millisecond) {
		second := time.Now().Unix()
		parity, _ := kept.Text("parity")
		if second == time.Now().Unix() && parity != fmt.Sprint(second%2) {
			log.Fatalf("parity is %q at %d", parity, second)
		}
		seen[parity] = true
	}
}
