package compare

import (
	"testing"

	"rmqbench/report/reporttest"
)

func TestMain(m *testing.M) { reporttest.Main(m) }
