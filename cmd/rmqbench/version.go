package main

import (
	"cmp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/workloads/runner"
)

// clientGoModule is the client library of the driver client-go.
const clientGoModule = "github.com/apache/rocketmq-client-go/v2"

func newVersion(s *state) *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the versions of rmqbench, Go and the client libraries",
		Example: "  rmqbench version",
		Args:    noArguments,
		RunE:    func(*cobra.Command, []string) error { return s.printVersion() },
	}
}

func (s *state) printVersion() error {
	tool := runner.Tool()
	commit := i18n.Or(i18n.Plain(tool.Commit), i18n.Sprintf("unknown (built without version control)"))
	if tool.Modified {
		commit = i18n.Sprintf("%s, modified", commit)
	}

	var b i18n.Builder
	b.Printf("commit\t%s\nGo\t%s\nplatform\t%s/%s\n", commit, tool.Go, runtime.GOOS, runtime.GOARCH)

	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == clientGoModule {
				module = cmp.Or(module.Replace, module)
				b.Printf("%s\t%s %s\n", "client-go", module.Path, module.Version)
			}
		}
	}

	b.Printf("RocketMQ\t%s (the default of Java profiles)\n", javadist.DefaultVersion)
	return s.printf("rmqbench version %s\n%s", tool.Version, i18n.Table(b.Message()))
}
