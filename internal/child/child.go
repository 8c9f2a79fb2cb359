// Package child creates the commands of all child processes, so that none inherits a secret that
// it does not need. A caller whose child needs a secret appends it to the command's Env.
//
// This keeps secrets out of crash reports, logs and third-party code that reads its environment.
// It is no sandbox: a child can still read whatever its user can.
//
// TestChildrenAreCreatedInOnePlace in the directory test rejects other ways to start a process.
package child

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"

	"rmqbench/internal/secret"
)

// Command is exec.CommandContext without the environment variables that are named like secrets.
func Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return commandWithout(ctx, isSecret, program, args)
}

// CommandWithLogins is Command for a program that logs in to other systems as the user, such as
// kubectl. Only the user knows which variables that takes, so only rmqbench's secrets are removed.
func CommandWithLogins(ctx context.Context, program string, args ...string) *exec.Cmd {
	return commandWithout(ctx, isOwnSecret, program, args)
}

func commandWithout(
	ctx context.Context, isWithheld func(name string) bool, program string, args []string,
) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return isWithheld(name)
	})
	return cmd
}

func isSecret(name string) bool {
	return secret.IsName(name) && name != "PWD" // the working directory, and not a password
}

func isOwnSecret(name string) bool { return strings.HasPrefix(name, "RMQBENCH_") && isSecret(name) }
