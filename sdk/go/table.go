package cairn

import (
	"errors"
	"fmt"
	"sort"
	"strings"
)

// Table is a data table of one version. It is immutable and safe for concurrent use. Reading it needs no
// round trip and allocates nothing.
//
// The Text of a cell points into the table. Copy text that outlives the version, with strings.Clone, or it
// keeps the whole table in memory.
type Table struct {
	Name string
	// Columns are in the order of their declaration.
	Columns []Column
	// Key is the index of the key column.
	Key int

	reads  *reads
	mark   *mark
	fields []field
	bytes  string
	// The offset of each row in bytes.
	starts []uint32
	// The length of a row's presence bits and fields.
	fixed int
}

// Column is a column of a data table.
type Column struct {
	Name string `json:"name"`
	// Kind is the type of a cell, or of each item if List is set.
	Kind Kind `json:"type"`
	List bool `json:"list"`
	// Optional reports whether a cell may be empty.
	Optional bool `json:"optional"`
	// Values are the names of an enum's values, by index.
	Values []string `json:"values"`
}

// Column returns the index of a column, which is valid for this version only.
func (table *Table) Column(name string) (int, bool) {
	for at := range table.Columns {
		if table.Columns[at].Name == name {
			table.fields[at].mark.set()
			return at, table.reads.count(readTable, name, true)
		}
	}
	return -1, table.reads.count(readTable, name, false)
}

// Len returns the number of rows.
func (table *Table) Len() int { return len(table.starts) }

// At returns the row at a position from 0 to Len()-1, and panics for any other. Rows are in ascending order
// of their keys.
func (table *Table) At(position int) Row {
	return Row{table, table.bytes[table.starts[position]:]}
}

// Row returns the row with a key of type text or symbol, or with the enum value of that name. It takes
// O(log rows) time.
func (table *Table) Row(key string) (Row, bool) {
	at := sort.Search(table.Len(), func(at int) bool { return table.At(at).Key().Text >= key })
	if table.Columns[table.Key].Kind == Int || at == table.Len() || table.At(at).Key().Text != key {
		return Row{}, false
	}
	return table.At(at), true
}

// RowInt returns the row with a key of type int. It takes O(log rows) time.
func (table *Table) RowInt(key int64) (Row, bool) {
	at := sort.Search(table.Len(), func(at int) bool { return table.At(at).Key().Raw >= key })
	if table.Columns[table.Key].Kind != Int || at == table.Len() || table.At(at).Key().Raw != key {
		return Row{}, false
	}
	return table.At(at), true
}

// RowByParts returns the row with a key of several columns. Each part is a string, an integer, a bool or a
// value of a generated enum, in the order of the key. Unlike other lookups, it allocates.
func (table *Table) RowByParts(parts ...any) (Row, bool) {
	texts := make([]string, len(parts))
	for at, part := range parts {
		texts[at] = keyEscapes.Replace(fmt.Sprint(part))
	}
	return table.Row(strings.Join(texts, ","))
}

var keyEscapes = strings.NewReplacer(`\`, `\\`, `,`, `\,`)

// Row is a row of a data table. The zero Row has no cells.
type Row struct {
	table *Table
	// The table's bytes from this row on.
	bytes string
}

// Key returns the cell of the key column.
func (row Row) Key() Value {
	if row.table == nil {
		return Value{}
	}
	key, _ := row.Cell(row.table.Key)
	return key
}

// Cell returns the value in a column, by index. It reports false for an empty cell, a list, or a column that
// does not exist.
func (row Row) Cell(column int) (Value, bool) {
	field, bytes := row.field(column)
	if field == nil || field.List {
		return Value{}, false
	}
	return field.value(bytes), true
}

// Get is Cell by the column's name. It takes O(columns) time.
func (row Row) Get(column string) (Value, bool) {
	if row.table == nil {
		return Value{}, false
	}
	at, _ := row.table.Column(column)
	return row.Cell(at)
}

// AppendList appends the items of the list in a column to items, which may be nil. It reports false for an
// empty cell, a single value, or a column that does not exist.
func (row Row) AppendList(items []Value, column int) ([]Value, bool) {
	field, bytes := row.field(column)
	if field == nil || !field.List {
		return items, false
	}
	for bytes != "" {
		length := field.width
		if field.isText() {
			prefix := span(bytes, 0, offsetBytes)
			length, bytes = int(unsigned(prefix)), bytes[len(prefix):]
		}
		item := span(bytes, 0, length)
		items, bytes = append(items, field.value(item)), bytes[len(item):]
	}
	return items, true
}

// field returns a column's layout and this row's bytes for it, or nil if there is no value.
func (row Row) field(column int) (*field, string) {
	if row.table == nil || column < 0 || column >= len(row.table.fields) {
		return nil, ""
	}
	field := &row.table.fields[column]
	if field.Optional && row.bytes[field.bit/8]>>(field.bit%8)&1 == 0 {
		return nil, ""
	}
	if !field.isVariable() {
		return field, row.bytes[field.at : field.at+field.width]
	}
	return field, span(row.bytes, row.end(field.previous), row.end(field.at))
}

// end returns the end offset that is stored at a position, or for -1 the end of the fields.
func (row Row) end(position int) int {
	if position < 0 {
		return row.table.fixed
	}
	return int(unsigned(row.bytes[position : position+offsetBytes]))
}

// The size of an end offset, and of the length before each text in a list.
const offsetBytes = 4

// field is a column with its place in a row; see docs/socket.md.
type field struct {
	Column
	Min int64 `json:"min,string"`
	Max int64 `json:"max,string"`

	// Its position, the size of a raw value, its presence bit, and the position of the previous end offset.
	at, width, bit, previous int

	mark *mark
}

func (field *field) isText() bool { return field.Kind == Text || field.Kind == Symbol }

func (field *field) isVariable() bool { return field.List || field.isText() }

func (field *field) value(bytes string) Value {
	if field.isText() {
		return Value{Name: field.Name, Kind: field.Kind, Text: bytes}
	}
	value := Value{Name: field.Name, Kind: field.Kind, Raw: field.Min + int64(unsigned(bytes))}
	if uint64(value.Raw) < uint64(len(field.Values)) {
		value.Text = field.Values[value.Raw]
	}
	return value
}

// span is bytes[start:end], or all of bytes if that is out of range.
func span(bytes string, start, end int) string {
	if start < 0 || start > end || end > len(bytes) {
		return bytes
	}
	return bytes[start:end]
}

// unsigned decodes a little-endian number.
func unsigned(bytes string) (number uint64) {
	for at := len(bytes) - 1; at >= 0; at-- {
		number = number<<8 | uint64(bytes[at])
	}
	return number
}

// tableEntry is the agent's description of a table.
type tableEntry struct {
	Name    string  `json:"name"`
	Key     int     `json:"key"`
	Columns []field `json:"columns"`
	Part    string  `json:"part"`
}

var errRows = errors.New("its rows do not match its columns")

// open lays out the columns and finds the rows.
func (entry tableEntry) open(bytes string) (*Table, error) {
	if entry.Key < 0 || entry.Key >= len(entry.Columns) {
		return nil, errRows
	}
	table := &Table{Name: entry.Name, Key: entry.Key, fields: entry.Columns, bytes: bytes}
	optional, last := 0, -1
	for at := range table.fields {
		table.fields[at].bit = optional
		if table.fields[at].Optional {
			optional++
		}
	}
	table.fixed = (optional + 7) / 8
	for at := range table.fields {
		field := &table.fields[at]
		field.at, field.width, field.previous = table.fixed, 1, last
		for field.width < 8 && uint64(field.Max-field.Min)>>(8*field.width) != 0 {
			field.width *= 2
		}
		if field.isVariable() {
			table.fixed, last = table.fixed+offsetBytes, field.at
		} else {
			table.fixed += field.width
		}
		table.Columns = append(table.Columns, field.Column)
	}
	for start := 0; start < len(bytes); {
		row := Row{table, bytes[start:]}
		if len(row.bytes) < table.fixed || row.end(last) < table.fixed || row.end(last) > len(row.bytes) {
			return nil, errRows
		}
		table.starts = append(table.starts, uint32(start))
		start += row.end(last)
	}
	return table, nil
}
