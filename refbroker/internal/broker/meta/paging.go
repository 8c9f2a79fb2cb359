package meta

import (
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// PageSize limits the entries of a page. Slaves copy topics and groups in pages, because a frame holds only
// about 80,000 topics. The fields and rules are those of Java after 5.3.3; older brokers request and send the
// whole table.
const PageSize = 10_000

// Page returns the requested page of a table, in the order of its keys, or the whole table if h names no page.
// If the table no longer has the version of the earlier pages, it returns the first page.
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
		end = total // Java's slaves do not request a last page of one entry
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
