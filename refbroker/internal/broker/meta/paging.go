package meta

import (
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// Paging are the names of the fields with which one table is copied in pages.
type Paging struct {
	SeqField   string // of the request: how many entries come before the page, in the order of their names
	LimitField string // of the request: how many entries the page may have
	TotalField string // of the answer: how many entries the table has
}

var (
	TopicPaging = Paging{"topicSeq", "maxTopicNum", "totalTopicNum"}
	GroupPaging = Paging{"groupSeq", "maxGroupNum", "totalGroupNum"}
)

// FieldPageVersion is the field with the version of the pages that came before. It is empty for the
// first one. If the table has another version by now, the answer has its first page.
const FieldPageVersion = "dataVersion"

// PageSize is how many entries a page has at most.
const PageSize = 10_000

// Page returns the page of a table that a request names, and the fields of the answer. A request
// that names none gets the whole table.
func Page[V any](p Paging, request protocol.Fields, version protocol.DataVersion, table map[string]V) (map[string]V, protocol.Fields) {
	if _, paged := request.Get(p.SeqField); !paged {
		return table, nil
	}
	f := protocol.FieldReader{Fields: request}
	first, most := int(f.Int32(p.SeqField)), int(f.Int32Or(p.LimitField, PageSize))
	var begun protocol.DataVersion
	if err := protocol.UnmarshalRequest([]byte(f.StringOr(FieldPageVersion, "")), &begun); err != nil || begun != version {
		first = 0
	}
	total := len(table)
	first = min(max(first, 0), total)
	end := min(first+min(max(most, 1), PageSize), total)
	if end == total-1 {
		end = total // Java's slaves do not ask for a last page of one entry
	}
	page := make(map[string]V, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		page[name] = table[name]
	}
	return page, protocol.Fields{{Key: p.TotalField, Value: fmt.Sprint(total)}}
}

// Versions are the versions of a table of topics or groups, and of the mappings beside it.
type Versions struct {
	Data    protocol.DataVersion  `json:"dataVersion"`
	Mapping *protocol.DataVersion `json:"mappingDataVersion"`
}
