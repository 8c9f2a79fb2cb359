package gate

import (
	"testing"

	"rmqbench/report/internal/reporttest"
)

func TestMain(m *testing.M) { reporttest.Main(m) }
