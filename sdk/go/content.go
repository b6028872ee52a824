package cairn

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// Text returns the value of a text parameter in the game's zone and shard.
func (version *Version) Text(name string) (string, bool) {
	text, ok := version.texts[name]
	if choice := version.choose(name, "text"); choice != nil {
		text, ok = choice.values[0].Text, true
	}
	version.names.params[name].set()
	return text, version.reads.count(readParam, name, ok)
}

// List returns the items of a list parameter in the game's zone and shard. Callers share the slice and must
// not modify it.
func (version *Version) List(name string) ([]Value, bool) {
	items, ok := version.lists[name]
	if choice := version.choose(name, "list"); choice != nil {
		items, ok = choice.values, true
	}
	version.names.params[name].set()
	return items, version.reads.count(readParam, name, ok)
}

// Table returns a data table. It reports false if this version has none of that name, or Options.Content
// excludes it.
func (version *Version) Table(name string) (*Table, bool) {
	table, ok := version.tables[name]
	if ok {
		table.mark.set()
	}
	return table, version.reads.count(readTable, name, ok)
}

// Tables returns the names of the data tables, in ascending order.
func (version *Version) Tables() []string {
	names := make([]string, len(version.about.Content.Tables))
	for at, table := range version.about.Content.Tables {
		names[at] = table.Name
	}
	return names
}

// File returns the bytes of a file, by a path such as config/server.yaml. They need not be UTF-8. It reports
// false if this version has no file at that path, or Options.Content excludes it.
func (version *Version) File(path string) (string, bool) {
	file, ok := version.files[path]
	return file, version.reads.count(readFile, path, ok)
}

// Files returns the paths of the files, in ascending order.
func (version *Version) Files() []string {
	paths := make([]string, len(version.about.Content.Files))
	for at, file := range version.about.Content.Files {
		paths[at] = file.Path
	}
	return paths
}

// content holds a version's text and list parameters, data tables and files.
type content struct {
	texts  map[string]string
	lists  map[string][]Value
	tables map[string]*Table
	files  map[string]string
}

// catalog is the agent's description of the content; see docs/socket.md.
type catalog struct {
	Params []struct {
		Name  string `json:"name"`
		Kind  Kind   `json:"type"`
		List  bool   `json:"list"`
		Items []item `json:"items"`
	} `json:"params"`
	Tables []tableEntry `json:"tables"`
	Files  []struct {
		Path string `json:"path"`
		Part string `json:"part"`
	} `json:"files"`
}

type item struct {
	Raw  int64  `json:"raw,string"`
	Text string `json:"text"`
}

func convertItems(name string, kind Kind, items []item) []Value {
	values := make([]Value, len(items))
	for at, item := range items {
		values[at] = Value{Name: name, Kind: kind, Raw: item.Raw, Text: item.Text}
	}
	return values
}

// open builds the content from the parts that have arrived, and drops the parts that it does not use.
func (catalog catalog) open(parts parts) (content, error) {
	opened := content{map[string]string{}, map[string][]Value{}, map[string]*Table{}, map[string]string{}}
	for _, param := range catalog.Params {
		items := convertItems(param.Name, param.Kind, param.Items)
		if param.List {
			opened.lists[param.Name] = items
		} else if len(items) == 1 {
			opened.texts[param.Name] = items[0].Text
		}
	}
	used := map[string]bool{}
	for _, file := range catalog.Files {
		bytes, err := parts.whole(file.Part)
		if err != nil {
			return content{}, fmt.Errorf("the file %s: %w", file.Path, err)
		}
		opened.files[file.Path], used[file.Part] = bytes, true
	}
	for _, entry := range catalog.Tables {
		bytes, err := parts.whole(entry.Part)
		if err == nil {
			opened.tables[entry.Name], err = entry.open(bytes)
		}
		if err != nil {
			return content{}, fmt.Errorf("the table %s: %w", entry.Name, err)
		}
		used[entry.Part] = true
	}
	for digest := range parts {
		if !used[digest] {
			delete(parts, digest)
		}
	}
	return opened, nil
}

// parts are the files and encoded tables that one connection has received, by digest.
type parts map[string]*part

type part struct {
	// A string is immutable, so versions can share it, and text cells are substrings of it.
	bytes  strings.Builder
	length int
}

// A piece starts with its part's digest, the part's length and the piece's offset.
const (
	digestBytes    = 32
	pieceHeadBytes = digestBytes + 8
)

var errPart = errors.New("the agent sent incomplete content")

func (parts parts) add(piece []byte) error {
	if len(piece) < pieceHeadBytes {
		return errPart
	}
	digest := hex.EncodeToString(piece[:digestBytes])
	length := binary.LittleEndian.Uint32(piece[digestBytes:])
	offset := binary.LittleEndian.Uint32(piece[digestBytes+4:])
	if offset == 0 && length <= frameBytesMax {
		parts[digest] = &part{length: int(length)}
		parts[digest].bytes.Grow(int(length))
	}
	into, bytes := parts[digest], piece[pieceHeadBytes:]
	if into == nil || into.bytes.Len() != int(offset) || len(bytes) > into.length-int(offset) {
		return errPart
	}
	_, err := into.bytes.Write(bytes)
	return err
}

func (parts parts) whole(digest string) (string, error) {
	part := parts[digest]
	if part == nil || part.bytes.Len() != part.length {
		return "", errPart
	}
	return part.bytes.String(), nil
}
