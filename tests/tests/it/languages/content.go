// Answers the shared cases about content, with the module and the types generated from the earlier rule set.
package main

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"

	"cairn.example/cairn"
	"cairn.test/driver/earlier"
)

func show(value any) string {
	switch value := value.(type) {
	case string:
		all := ""
		for _, one := range []byte(value) {
			if one < 128 && (unicode.IsLetter(rune(one)) || unicode.IsDigit(rune(one))) {
				all += string(rune(one))
			} else {
				all += fmt.Sprintf("%%%02X", one)
			}
		}
		return "'" + all + "'"
	case earlier.Rarity:
		return optional(value.String(), int(value) < len(earlier.RarityNames))
	case cairn.Value:
		if value.Kind == cairn.Text || value.Kind == cairn.Symbol || value.Kind == cairn.Enum {
			return show(value.Text)
		}
		return plain(value)
	default:
		return fmt.Sprint(value)
	}
}

func optional[T any](value T, ok bool) string {
	if !ok {
		return "-"
	}
	return show(value)
}

func list[T any](items []T) string {
	all := make([]string, len(items))
	for at, item := range items {
		all[at] = show(item)
	}
	return "[" + strings.Join(all, ",") + "]"
}

func optionalList[T any](items []T, ok bool) string {
	if !ok {
		return "-"
	}
	return list(items)
}

// checked shows a value, or the names that its error quotes.
func checked[T any](value T, err error) string {
	if err == nil {
		return show(value)
	}
	all := "refused"
	for at, part := range strings.Split(err.Error(), "`") {
		if at%2 == 1 {
			all += " " + part
		}
	}
	return all
}

func checkedList[T any](items []T, err error) string {
	if err != nil {
		return checked("", err)
	}
	return list(items)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func typed(version *cairn.Version, what, key string, number int64) string {
	params := earlier.ContentParams{Version: version}
	switch what {
	case "weapons":
		row, ok := must(earlier.NewWeaponsTable(version)).Row(key)
		if !ok {
			return "none"
		}
		return strings.Join([]string{
			list(row.Steps()), optional(row.Rarity()), show(row.Id()), list(row.Tiers()), show(row.Melee()),
			optional(row.Crit()), show(row.Name()), optional(row.Damage()), optional(row.Upgrade()),
			show(row.Serial()), list(row.Tags()), optionalList(row.Slots()), optional(row.Reforged()),
		}, " ")
	case "levels":
		row, ok := must(earlier.NewLevelsTable(version)).Row(number)
		if !ok {
			return "none"
		}
		return optional(row.Gems()) + " " + show(row.Coins()) + " " + show(row.Level())
	case "stats":
		if row, ok := must(earlier.NewStatsTable(version)).Row(earlier.RarityRare, key, -3, true); ok {
			return show(row.Hp())
		}
		return "none"
	case "waves":
		if row, ok := must(earlier.NewWavesTable(version)).Row(number); ok {
			return show(row.Foes())
		}
		return "none"
	case "swapped":
		return checked(earlier.NewSwappedTable(version))
	case "homes":
		return checked(earlier.NewHomesTable(version))
	case "renamed":
		return checked(earlier.NewRenamedTable(version))
	case "retyped":
		return checked(earlier.NewRetypedTable(version))
	case "rekeyed":
		return checked(earlier.NewRekeyedTable(version))
	case "loosened":
		return checked(earlier.NewLoosenedTable(version))
	case "class":
		return checked(earlier.NewClassTable(version))
	case "motd":
		return checked(params.Motd())
	case "rewards":
		return checkedList(params.Rewards())
	case "tiers":
		return checkedList(params.Tiers())
	case "tips":
		return checkedList(params.Tips())
	default:
		return checked(params.Version_())
	}
}

func content(version *cairn.Version, kind, what string, words words) string {
	key, number := must(url.PathUnescape(words["text"])), words.number("int")
	switch kind {
	case "typed":
		return typed(version, what, key, number)
	case "files":
		return list(version.Files())
	case "file":
		if file, ok := version.File(what); ok {
			return show(file)
		}
		return "refused"
	case "value":
		if text, ok := version.Text(what); ok {
			return show(text)
		}
		if items, ok := version.List(what); ok {
			return list(items)
		}
		return "refused"
	}
	table, ok := version.Table(what)
	if !ok {
		return "refused"
	}
	if kind == "keys" {
		keys := make([]cairn.Value, table.Len())
		for at := range keys {
			keys[at] = table.At(at).Key()
		}
		return list(keys)
	}
	row, ok := table.Row(key)
	if _, isInt := words["int"]; isInt {
		row, ok = table.RowInt(number)
	}
	if !ok {
		return "none"
	}
	cells := make([]string, len(table.Columns))
	for at, column := range table.Columns {
		cells[at] = column.Name + "=" + optional(row.Cell(at))
		if column.List {
			cells[at] = column.Name + "=" + optionalList(row.AppendList(nil, at))
		}
	}
	return strings.Join(cells, " ")
}
