package runner

import (
	"strings"

	"rmqbench/profiles"
)

// applyDurability tunes p and s.broker for the durability of p. The user's own overrides take precedence.
func (s overrides) applyDurability(p *profiles.Profile) error {
	broker, err := p.SetDurability(p.Durability)
	for key, value := range broker {
		if _, set := s.broker[key]; !set {
			s.broker[key] = value
		}
	}
	for path, value := range s.target {
		if key, ofClient := strings.CutPrefix(path, "client."); ofClient {
			p.SetClientOption(key, value)
		}
	}
	return err
}
