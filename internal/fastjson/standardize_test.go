package fastjson

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

var standardizeTests = []struct{ name, in, want string }{
	{"standard", `{"a":[1,-2.5e3,true,false,null,"x"]}`, `{"a":[1,-2.5e3,true,false,null,"x"]}`},
	{"numbers as keys", "{0:\"a\",\n\t-1 : 2}", `{"0":"a","-1":2}`},
	{"consumer offsets", "{\"offsetTable\":{\"T@G\":{0:5,1:7\n\t}}}", `{"offsetTable":{"T@G":{"0":5,"1":7}}}`},
	{"objects as keys", `{"t":{{"b":"x","q":0}:5,{"b":"y","q":1}:{}}}`,
		`{"t":{"{\"b\":\"x\",\"q\":0}":5,"{\"b\":\"y\",\"q\":1}":{}}}`},
	{"object keys in object keys", `{{{1:2}:3}:4}`, `{"{\"{\\\"1\\\":2}\":3}":4}`},
	{"bare words as keys", `{abc:1,null:2,true:3}`, `{"abc":1,"null":2,"true":3}`},
	{"single quotes", `{'a"b':'c\'d'}`, `{"a\"b":"c'd"}`},
	{"surplus commas", `{,"a":[1,,2,],}`, `{"a":[1,2]}`},
	{"odd escapes", `"\v\'\/\u00e9\n"`, "\"\\u000b'/\\u00e9\\n\""},
	{"raw control characters", "\"a\tb\x01\"", `"a\tb\u0001"`},
	{"comments", "/* x */{\"a\":1 // y\n}", `{"a":1}`},
	{"NaN", `[NaN,undefined]`, `[null,null]`},
	{"reference to a member", `{"a":{"x":1},"b":{"$ref":"$.a"}}`, `{"a":{"x":1},"b":{"x":1}}`},
	{"reference into a list", `{"a":[{},{"x":1}],"b":{"$ref":"$.a[1].x"}}`, `{"a":[{},{"x":1}],"b":1}`},
	{"reference with escapes", `{"t":{"%RETRY%g-1":{"k":"v"},"u":{"$ref":"$.t.\\%RETRY\\%g\\-1"}}}`,
		`{"t":{"%RETRY%g-1":{"k":"v"},"u":{"k":"v"}}}`},
	{"reference by number", `{"t":{5:{"k":1}},"u":{"$ref":"$.t[5]"}}`, `{"t":{"5":{"k":1}},"u":{"k":1}}`},
	{"reference to a reference", `{"a":{"x":1},"b":{"$ref":"$.a"},"c":{"$ref":"$.b.x"}}`, `{"a":{"x":1},"b":{"x":1},"c":null}`},
	{"reference to nothing", `{"a":{"$ref":"$.b"},"c":{"$ref":".."},"d":{"$ref":"$"},"e":{"$ref":"$.a[9]"}}`,
		`{"a":null,"c":null,"d":null,"e":null}`},
	{"member named so", `{"$ref":5,"x":1}`, `{"$ref":5,"x":1}`},
}

func TestToStandard(t *testing.T) {
	t.Parallel()
	for _, tt := range standardizeTests {
		got, err := ToStandard([]byte(tt.in))
		if err != nil || string(got) != tt.want || !json.Valid(got) {
			t.Errorf("%s: %s became %s, %v\nwant %s", tt.name, tt.in, got, err, tt.want)
		}
	}
}

func TestToStandardRejectsMalformedInput(t *testing.T) {
	t.Parallel()

	bomb := `{"a0":["xxxxxxxxxx"]`
	for i := range 30 {
		prev := `{"$ref":"$.a` + string(rune('0'+i/10)) + string(rune('0'+i%10)) + `"}`
		if i == 0 {
			prev = `{"$ref":"$.a0"}`
		}
		next := i + 1
		bomb += `,"a` + string(rune('0'+next/10)) + string(rune('0'+next%10)) + `":[` + prev + `,` + prev + `]`
	}

	tests := map[string]string{
		"nothing": "", "blank": " \n", "open object": `{"a":1`, "open list": `[1`, "open string": `"a`, "open escape": `"a\`,
		"bad escape": `"\x"`, "short unicode": `"\u12"`, "no colon": `{"a" 1}`, "no comma": `[1 2]`, "two values": `1 2`,
		"unknown literal": `[maybe]`, "bad number": `[01]`, "closing only": `}`, "mixed brackets": `[1}`, "zero byte": "\x00",
		"zero byte in the middle": "{\x00}",
		"too deep":                strings.Repeat("[", 1000), "too deep keys": strings.Repeat("{", 1000),
		"cycle": `{"a":{"b":{"$ref":"$.a"}}}`, "growing references": bomb + "}",
		"a long path, again and again": `{"x":{"$ref":"$.` + strings.Repeat("a",
			1<<16) + `"},"y":[` + strings.Repeat(`{"$ref":"$.x"},`, 1000) + `]}`,
	}

	for name, in := range tests {
		if got, err := ToStandard([]byte(in)); !errors.Is(err, ErrBadJSON) {
			t.Errorf("%s became %.100s, %v", name, got, err)
		}
	}
}

func FuzzToStandard(f *testing.F) {
	for _, tt := range standardizeTests {
		f.Add([]byte(tt.in))
	}

	frames, _ := filepath.Glob("../../refbroker/protocol/testdata/golden/*.bin")
	for _, path := range frames {
		frame, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		header := binary.BigEndian.Uint32(frame[4:]) & (1<<24 - 1)
		if body := frame[8+header:]; len(body) > 0 && body[0] == '{' {
			f.Add(body)
		}
	}

	f.Fuzz(func(t *testing.T, src []byte) {
		before := bytes.Clone(src)
		out, err := ToStandard(src)
		if !bytes.Equal(src, before) {
			t.Fatal("the input was changed")
		}

		var want, got any
		standard := json.Unmarshal(src, &want) == nil
		if err != nil {
			return
		}
		if !json.Valid(out) {
			t.Fatalf("not JSON: %q", out)
		}

		if standard && !bytes.Contains(out, []byte(`ref`)) && !bytes.Contains(src, []byte("ref")) &&
			!bytes.Contains(src, []byte(`\u`)) {
			if err := json.Unmarshal(out, &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q became %q", src, out)
			}
		}

		if _, err := ToStandard(out); err != nil {
			t.Fatalf("its own output %q: %v", out, err)
		}
	})
}
