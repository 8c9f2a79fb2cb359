package runner

import (
	"errors"
	"strings"

	"rmqbench/refbroker/filter"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

func compileSQL(expression string) (driver.Selector, error) {
	f, err := filter.Compile(expression)
	if err != nil {
		return nil, err
	}
	return rocketmq.NewSelector(f), nil
}

// checkSQL returns why brokers would refuse an expression: the first line of
// their answer, without the name of the Java exception and what could have stood there.
func checkSQL(expression string) error {
	_, err := filter.Compile(expression)
	if err == nil {
		return nil
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	if class, why, ok := strings.Cut(line, ": "); ok && !strings.Contains(class, " ") {
		line = why
	}
	return errors.New(strings.TrimSpace(line))
}
