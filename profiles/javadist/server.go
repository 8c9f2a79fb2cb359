package javadist

import (
	"context"
	"time"

	"rmqbench/profiles/target"
)

const (
	readyTimeout = 5 * time.Minute // a start takes up to 10 s of CPU time, which can be minutes on a busy machine
	stopTimeout  = 20 * time.Second
)

// Server is embedded by the adapters of the other systems whose nodes are JVMs that log with slf4j-simple.
type Server struct {
	target.Base
	Product Product
	java    *Distribution // set by Install
}

// Install implements target.Adapter.
func (s *Server) Install(ctx context.Context) (err error) {
	s.java, err = s.Product.Fetch(ctx, s.Options.Notice)
	return err
}

// Settings implements target.Launcher.
func (s *Server) Settings() map[string]string { return s.java.Settings(s.Spec) }

// Launch returns what the processes of all products have in common. Argv ends before the main class.
func (s *Server) Launch(node int, at target.Placement, flags ...string) target.Launch {
	flags = append(flags, "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.dateTimeFormat=yyyy-MM-dd HH:mm:ss.SSS")
	return target.Launch{
		Argv:         s.java.Command(s.Spec, &s.Spec.Nodes[node], at.Dir, flags...),
		Settings:     s.Spec.BrokerSettings(node, s.Options.Overrides),
		Version:      s.java.Version,
		ReadyTimeout: readyTimeout,
		StopTimeout:  stopTimeout,
	}
}
