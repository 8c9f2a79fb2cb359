package broker

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Slaves copy the tables of topics and groups in pages, because a frame has 16 MiB, which is room
// for some 80,000 topics. Fields and rules are those of Java's brokers after 5.3.3. Older ones know
// neither: as masters they send the whole table, and as slaves they ask for it.

// pages are the names of the fields with which one table is copied in pages.
type pages struct {
	skip  string // of the request: how many entries come before the page, in the order of their names
	most  string // of the request: how many entries the page may have
	total string // of the answer: how many entries the table has
}

var (
	topicPages = pages{"topicSeq", "maxTopicNum", "totalTopicNum"}
	groupPages = pages{"groupSeq", "maxGroupNum", "totalGroupNum"}
)

// begunVersion is the field with the version of the pages that came before. It is empty for the
// first one. If the table has another version by now, the answer has its first page.
const begunVersion = "dataVersion"

// pageSize is how many entries a page has at most.
const pageSize = 10_000

// cut returns the page of a table that a request names, and the fields of the answer. A request
// that names none gets the whole table.
func cut[V any](p pages, request protocol.Fields, version protocol.DataVersion, table map[string]V) (map[string]V, protocol.Fields) {
	if _, paged := request.Get(p.skip); !paged {
		return table, nil
	}
	f := protocol.FieldReader{Fields: request}
	first, most := int(f.Int32(p.skip)), int(f.Int32Or(p.most, pageSize))
	var begun protocol.DataVersion
	if err := protocol.UnmarshalRequest([]byte(f.StringOr(begunVersion, "")), &begun); err != nil || begun != version {
		first = 0
	}
	total := len(table)
	first = min(max(first, 0), total)
	end := min(first+min(max(most, 1), pageSize), total)
	if end == total-1 {
		end = total // Java's slaves do not ask for a last page of one entry
	}
	page := make(map[string]V, end-first)
	for _, name := range slices.Sorted(maps.Keys(table))[first:end] {
		page[name] = table[name]
	}
	return page, protocol.Fields{{Key: p.total, Value: number(total)}}
}

// replyPage answers with a page of a table.
func replyPage(r *remoting.Request, fields protocol.Fields, page any) {
	resp := r.Response()
	resp.Fields, resp.Body = fields, protocol.Marshal(page)
	r.Reply(resp)
}

// versions are the versions of a table of topics or groups, and of the mappings beside it.
type versions struct {
	Data    protocol.DataVersion  `json:"dataVersion"`
	Mapping *protocol.DataVersion `json:"mappingDataVersion"`
}

// longTable is a table that a slave copies in pages.
type longTable[T any] struct {
	pages
	code  protocol.RequestCode
	known func(versions) bool // whether this broker has that version
	len   func(*T) int
	take  func(*T)
}

// errChanged says that a table has changed since its first page was sent.
var errChanged = errors.New("changes faster than it can be copied")

// changesMost is how often a table may change before a slave gives up copying it for a while.
const changesMost = 5

// copy passes the table of another broker to take, unless this broker has that version.
func (t *longTable[T]) copy(ctx context.Context, c caller, addr string) error {
	err := errChanged
	for n := 0; n < changesMost && errors.Is(err, errChanged); n++ {
		err = t.copyPages(ctx, c, addr)
	}
	return err
}

// copyPages is copy for a table that does not change meanwhile.
func (t *longTable[T]) copyPages(ctx context.Context, c caller, addr string) error {
	var table T
	var begun versions
	for have, length := 0, 0; ; {
		resp, err := c.call(ctx, addr, t.request(have, begun))
		if err != nil {
			return err
		}
		var now versions // to decode the whole page takes ten times as long, and mostly nothing is new
		if err := protocol.Unmarshal(resp.Body, &now); err != nil {
			return err
		}
		f := protocol.FieldReader{Fields: resp.Fields}
		total := int(f.Int32Or(t.total, 0)) // 0: an old broker has sent everything
		switch {
		case have == 0 && t.known(now):
			return nil
		case have == 0:
			begun, length = now, total
		case !reflect.DeepEqual(now, begun) || total != length:
			return errChanged
		}
		if err := protocol.Unmarshal(resp.Body, &table); err != nil { // adds to the maps
			return err
		}
		before := have
		if have = t.len(&table); have >= total {
			t.take(&table)
			return nil
		}
		if have == before {
			return errChanged
		}
	}
}

// request asks for the page after the first entries, which had the version begun.
func (t *longTable[T]) request(have int, begun versions) *protocol.Command {
	version := ""
	if have > 0 {
		version = string(protocol.Marshal(&begun.Data))
	}
	return &protocol.Command{Code: t.code, Fields: protocol.Fields{
		{Key: t.skip, Value: number(have)}, {Key: t.most, Value: number(pageSize)}, {Key: begunVersion, Value: version},
	}}
}
