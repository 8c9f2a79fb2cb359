package meta

import (
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// PageSize is how many entries a page has at most.
const PageSize = 10_000

// Page returns the page of a table that a request names, and the fields of the answer. A request
// that names none gets the whole table.
func Page[V any](h protocol.GetAllTopicConfigRequestHeader, version protocol.DataVersion, table map[string]V) map[string]V {
	if !h.Seq.Set {
		return table
	}
	first, limit := int(h.Seq.Value), int(h.MaxNum.Or(PageSize))
	var begun protocol.DataVersion
	if err := protocol.UnmarshalRequest([]byte(h.DataVersion), &begun); err != nil || begun != version {
		first = 0
	}
	total := len(table)
	first = min(max(first, 0), total)
	end := min(first+min(max(limit, 1), PageSize), total)
	if end == total-1 {
		end = total // Java's slaves do not ask for a last page of one entry
	}
	page := make(map[string]V, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		page[name] = table[name]
	}
	return page
}

// Versions are the versions of a table of topics or groups, and of the mappings beside it.
type Versions struct {
	Data    protocol.DataVersion  `json:"dataVersion"`
	Mapping *protocol.DataVersion `json:"mappingDataVersion"`
}
