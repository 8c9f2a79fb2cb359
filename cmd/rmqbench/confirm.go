package main

import (
	"bufio"
	"context"
	"slices"
	"strings"

	"golang.org/x/term"

	"rmqbench/internal/i18n"
)

// confirm implements runner.Console.Confirm, by --yes or by a question on the terminal. A command with several runs
// asks again only if the consequences have changed.
func (s *state) confirm(ctx context.Context, consequences i18n.Message) error {
	_, visible := s.terminalOptions(s.stderr)
	switch {
	case slices.Contains(s.confirmed, consequences.Text):
		return nil
	case s.yes:
		s.note(consequences)
	case !visible || s.stdin == nil || !term.IsTerminal(int(s.stdin.Fd())):
		return i18n.Errorf("it needs your consent, and there is no terminal to ask on\n%s\nAdd --yes to send them", consequences)
	default:
		s.display.Flush() // a full queue would skip the question
		s.logf("%s\nSend them? [y/N] ", consequences)
		if err := s.awaitYes(ctx); err != nil {
			return err
		}
	}

	s.confirmed = append(s.confirmed, consequences.Text)
	return nil
}

// awaitYes reads a line from the terminal, and returns an error unless it is y or yes.
func (s *state) awaitYes(ctx context.Context) error {
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(s.stdin).ReadString('\n') // the end of the input is a no
		typed <- strings.ToLower(strings.TrimSpace(line))
	}()

	select {
	case line := <-typed:
		if line != "y" && line != "yes" {
			return i18n.Errorf("you did not agree, so nothing was sent")
		}
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
