package cairn

import (
	"sync"
	"sync/atomic"
)

const (
	// namesPeriod is the number of progress frames after which unchanged names are sent again.
	namesPeriod = 20
	// namesBytesMax is the size at which a frame of names ends, well below the agent's limit.
	namesBytesMax = 512 << 10
)

// mark records whether the game has looked up a parameter, table or column.
type mark uint32

func (mark *mark) set() {
	// A load does not make the cores contend.
	if mark != nil && !mark.isSet() {
		atomic.StoreUint32((*uint32)(mark), 1)
	}
}

func (mark *mark) isSet() bool { return atomic.LoadUint32((*uint32)(mark)) != 0 }

// names reports what the game reads of one version, so that a release cannot remove it; see docs/socket.md.
type names struct {
	// The marks by the name in a frame, and those of parameters by their own. Both maps are immutable.
	all, params map[string]*mark

	mutex sync.Mutex
	// The number of names that were sent last, and of progress frames since then.
	sent, age int
}

// newNames gives each parameter, table and column of a version its mark.
func newNames(about *about, tables map[string]*Table) *names {
	names := &names{all: map[string]*mark{}, params: map[string]*mark{}}
	add := func(name string) *mark {
		if names.all[name] == nil {
			names.all[name] = new(mark)
		}
		return names.all[name]
	}
	for at, param := range about.Params {
		about.Params[at].mark = add("param." + param.Name)
		names.params[param.Name] = about.Params[at].mark
	}
	for name := range about.Values.Params {
		names.params[name] = add("param." + name)
	}
	for _, param := range about.Content.Params {
		names.params[param.Name] = add("param." + param.Name)
	}
	for name, table := range tables {
		table.mark = add("table." + name)
		for at, field := range table.fields {
			table.fields[at].mark = add("table." + name + "." + field.Name)
		}
	}
	return names
}

// keepNames copies the marks of an earlier announcement of the same digest, whose values the game may still hold.
func (version *Version) keepNames(earlier *Version) {
	if earlier.Digest == version.Digest {
		for name, mark := range earlier.names.all {
			if mark.isSet() {
				version.names.all[name].set()
			}
		}
	}
}

// takeNames returns the bodies of the frames that are due before a progress frame.
func (version *Version) takeNames() (bodies [][]byte) {
	if !version.about.Names {
		return nil
	}
	names, count := version.names, 0
	names.mutex.Lock()
	defer names.mutex.Unlock()
	for _, mark := range names.all {
		if mark.isSet() {
			count++
		}
	}
	if names.age++; count == 0 || count == names.sent && names.age < namesPeriod {
		return nil
	}
	names.sent, names.age = count, 0
	var body []byte
	for name, mark := range names.all {
		if !mark.isSet() {
			continue
		}
		if len(body) >= namesBytesMax {
			bodies, body = append(bodies, body), nil
		}
		body = appendText(body, name)
	}
	return append(bodies, body)
}
