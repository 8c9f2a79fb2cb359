package runner

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // the tests mostly wait
	useFakeDNS()
	m.Run()
}

// asCommand makes errors read as those of rmqbench do.
var asCommand = Console{NameFlags: true}
