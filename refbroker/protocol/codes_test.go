package protocol

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

func TestNames(t *testing.T) {
	t.Parallel()

	for want, got := range map[string]string{
		VersionDesc: VersionName(Version), "V4_5_2": VersionName(317), "V4_0_0_SNAPSHOT": VersionName(212), "15": VersionName(15),
		"V3_0_15": VersionName(45), "V3_1_8": VersionName(63), "V3_2_9": VersionName(85), "V3_3_1_SNAPSHOT": VersionName(86),
		"V3_4_9": VersionName(121), "V3_9_9": VersionName(211),
		"SEND_MESSAGE_V2": RequestCode(310).Name(), "4711": RequestCode(4711).Name(),
		"PULL_NOT_FOUND": ResponseCode(19).Name(), "CONTROLLER_NOT_LEADER": ResponseCode(2007).Name(), "-7": ResponseCode(-7).Name(),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestCodeNamesAreCurrent compares the output of stringer with the line comments in codes.go.
func TestCodeNamesAreCurrent(t *testing.T) {
	t.Parallel()

	source, err := os.ReadFile("codes.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range regexp.MustCompile(`(\w+Code) = (\d+) *(?:// (\w+))?`).FindAllStringSubmatch(string(source), -1) {
		n, _ := strconv.Atoi(m[2])
		name := RequestCode(n).String()
		if m[1] == "ResponseCode" {
			name = ResponseCode(n).String()
		}
		if name != m[3] {
			t.Errorf("%s %d is called %s, want %q: run go generate", m[1], n, name, m[3])
		}
	}
}
