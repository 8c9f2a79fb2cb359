package results

import (
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/invopop/jsonschema"
)

// schemaFile is the JSON Schema of run.json, for other programs.
const schemaFile = "run.schema.json"

var update = flag.Bool("update", false, "generate "+schemaFile+" again")

// Integers are at least 0, except for these.
var (
	// signedIntegers are properties of any type.
	signedIntegers = []string{
		"afterMicros", "atMillis", "clockDriftMicros", "clockOffsetMicros", "code", "firstMillis", "fromMicros", "gap",
		"lastMillis", "offset", "producer", "queue", "sequence", "toMicros",
	}
	// minusOneIntegers are the fields in which -1 means that there is no value.
	minusOneIntegers = []string{"CatchUp.Millis", "GroupLedger.Expected", "Rewind.FirstMillis"}
)

// The test is not parallel, so that the others read the updated file.
func TestSchemaIsGenerated(t *testing.T) {
	want, err := json.MarshalIndent(generateSchema(t), "", "  ")
	want = append(want, '\n')
	if err == nil && *update {
		err = os.WriteFile(schemaFile, want, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(schemaFile)
	if diff := cmp.Diff(string(got), string(want)); err != nil || diff != "" {
		t.Errorf("%s differs from the types (%v); run `go test ./results -run Schema -update`:\n%s", schemaFile, err, diff)
	}
}

// generateSchema derives the schema from Run and the comments of its types.
func generateSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()

	types := map[string]reflect.Type{}
	r := jsonschema.Reflector{AllowAdditionalProperties: true, Namer: func(t reflect.Type) string {
		types[t.Name()] = t
		return t.Name()
	}}
	r.Mapper = func(t reflect.Type) *jsonschema.Schema {
		if t == reflect.TypeFor[Count]() {
			return &jsonschema.Schema{Type: "integer"}
		}
		return nil
	}
	if err := r.AddGoComments(reflect.TypeFor[Run]().PkgPath(), ".", jsonschema.WithFullComment()); err != nil {
		t.Fatal(err)
	}

	goNil := regexp.MustCompile(`\bnil\b`)
	for name, comment := range r.CommentMap {
		r.CommentMap[name] = goNil.ReplaceAllString(strings.Join(strings.Fields(comment), " "), "null")
	}

	s := r.Reflect(Run{})
	for name, definition := range s.Definitions {
		if definition.Type == "object" {
			refineFields(definition, types[name])
		}
	}

	addConstraints(s.Definitions)
	s.ID = "urn:rmqbench:run:v3"
	s.Title = "A run of rmqbench (run.json)"
	s.Description = "What was planned, what was measured and on what, and whether it is valid as a measurement. Latencies are " +
		"integers in microseconds, times RFC 3339 in UTC. A count is null if it was not checked. Fields may be added within a " +
		"version; readers ignore those that they do not know."
	return s
}

// refineFields gives integers their minimum, and allows null where a nil pointer or a Count is written.
func refineFields(definition *jsonschema.Schema, t reflect.Type) {
	for _, field := range reflect.VisibleFields(t) {
		name, _, omitted := strings.Cut(field.Tag.Get("json"), ",")
		s, ok := definition.Properties.Get(name)
		if !ok {
			continue
		}
		if omitted {
			s.Description = strings.ReplaceAll(s.Description, "null", "absent")
		}

		if field.Type.Kind() == reflect.Map {
			s = s.AdditionalProperties
			field.Type = field.Type.Elem()
			omitted = false
		}

		if slices.Contains(minusOneIntegers, t.Name()+"."+field.Name) {
			s.Minimum = "-1"
		} else if s.Type == "integer" && !slices.Contains(signedIntegers, name) {
			s.Minimum = "0"
		}

		isNullable := field.Type.Kind() == reflect.Pointer || field.Type == reflect.TypeFor[Count]()
		isTally := slices.Contains([]string{"Ledger", "GroupLedger", "Matches"}, t.Name()) && slices.Contains(countNames, name)
		if (isNullable || isTally) && !omitted {
			allowType(s, "null")
		}
	}
}

func allowType(s *jsonschema.Schema, other string) {
	s.Type, s.Extras = "", map[string]any{"type": []string{s.Type, other}}
}

// addConstraints adds what Go's types cannot express.
func addConstraints(all jsonschema.Definitions) {
	all["Run"].Properties.Value("schema").Enum = []any{Schema}
	all["Run"].Properties.Value("id").MinLength = new(uint64(1))
	all["Workload"].Properties.Value("sha256").Pattern = "^([0-9a-f]{64})?$"
	all["Arguments"].Items = &jsonschema.Schema{AnyOf: []*jsonschema.Schema{{Type: "string"}, all["Arguments"].Items}}

	verdict := all["Verdict"]
	verdict.Properties.Value("result").Enum = []any{ResultPass, ResultFail, ResultInvalid, ResultIncomplete, ResultInconclusive}
	verdict.Properties.Value("status").Enum = []any{Valid, Invalid, Incomplete}
	verdict.If = &jsonschema.Schema{Properties: jsonschema.NewProperties()}
	verdict.If.Properties.Set("status", &jsonschema.Schema{Const: Valid})
	verdict.Else = &jsonschema.Schema{Properties: jsonschema.NewProperties()}
	verdict.Else.Properties.Set("reasons", &jsonschema.Schema{MinItems: new(uint64(1))})
}
