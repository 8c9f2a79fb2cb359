package compare

import (
	"testing"

	"rmqbench/internal/reporttest"
)

func TestMain(m *testing.M) { reporttest.Main(m) }
