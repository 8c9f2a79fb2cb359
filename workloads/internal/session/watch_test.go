package session

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/resources"
)

type clusterWithoutExits struct{ profiles.Cluster }

func (clusterWithoutExits) Exits() <-chan profiles.Exit { return nil }

func TestWatchStopsWhenTopicSpreadsToOtherCluster(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		clustersOf := func(resources.Resource) ([]string, error) {
			switch elapsed := time.Since(began); {
			case elapsed < 15*time.Second:
				return []string{"Staging"}, nil
			case elapsed < 25*time.Second:
				return nil, errors.New("no name server responds")
			}
			return []string{"Live", "Staging"}, nil
		}

		topics := resources.Set{{Kind: resources.Topic, Name: "orders", Actions: []resources.Action{resources.Consume}}}
		profile := &profiles.Profile{Kind: profiles.External, Cluster: "Staging"}
		s := &Session{
			cfg:     &Config{Plan: new(workloads.Plan), Profile: profile, Note: func(i18n.Message) {}, resources: topics},
			cluster: clusterWithoutExits{},
			locate:  func(context.Context) (resources.Set, error) { return topics.Locate("Staging", clustersOf) },
		}

		ctx, stop := s.Watch(t.Context())
		defer stop()
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}

		cause := context.Cause(ctx)
		if elapsed := time.Since(began); !errors.Is(cause, resources.ErrOtherCluster) || elapsed != 30*time.Second {
			t.Errorf("after %s: %v", elapsed, cause)
		}
	})
}
