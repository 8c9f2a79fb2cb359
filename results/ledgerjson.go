package results

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// countNames lists the counts of a ledger, of its groups and of their matches, by their names in JSON.
var countNames = slices.Concat(
	sortedKeys(new(Ledger).counts()), ConsistencyChecks, ResultCounts, []string{KindGap, KindOverRetried})

// MarshalJSON writes null in place of each 0 of the ledger that Run.Count does not confirm. Decoding needs no counterpart:
// null leaves the tally at 0, and Run.Count comes to the same conclusion again.
func (r Run) MarshalJSON() ([]byte, error) {
	type withoutMethods Run
	body, err := json.Marshal(withoutMethods(r))
	if err != nil {
		return nil, err
	}

	return mapFields(body, func(name string, value []byte) ([]byte, error) {
		if name == "ledger" {
			return r.nullUnchecked("", value)
		}
		return value, nil
	})
}

// nullUnchecked edits the JSON of the ledger (group ""), of one of its groups, or of that group's matches.
func (r *Run) nullUnchecked(group string, object []byte) ([]byte, error) {
	return mapFields(object, func(name string, value []byte) ([]byte, error) {
		switch {
		case name == "groups":
			return r.nullUncheckedInGroups(value)
		case name == "matches":
			return r.nullUnchecked(group, value)
		case string(value) == "0" && slices.Contains(countNames, name):
			return r.Count(group, name).MarshalJSON()
		}
		return value, nil
	})
}

func (r *Run) nullUncheckedInGroups(list []byte) ([]byte, error) {
	var groups []json.RawMessage
	if err := json.Unmarshal(list, &groups); err != nil {
		return nil, err
	}

	for i, group := range groups {
		edited, err := r.nullUnchecked(r.Ledger.Groups[i].Name, group)
		if err != nil {
			return nil, err
		}
		groups[i] = edited
	}
	return json.Marshal(groups)
}

// mapFields replaces each value in the JSON of a struct with the result of f, and keeps the order of the fields.
func mapFields(object []byte, f func(name string, value []byte) ([]byte, error)) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	if _, err := decoder.Token(); err != nil { // the opening brace
		return nil, err
	}

	var fields [][]byte
	for decoder.More() {
		name, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}

		edited, err := f(name.(string), value)
		if err != nil {
			return nil, err
		}
		fields = append(fields, fmt.Appendf(nil, "%q:%s", name, edited))
	}

	return fmt.Appendf(nil, "{%s}", bytes.Join(fields, []byte(","))), nil
}
