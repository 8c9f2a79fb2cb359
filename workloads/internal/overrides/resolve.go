package overrides

import (
	"context"
	"errors"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles"
	"rmqbench/workloads/language"
)

// javaSection begins the profile's keys for Java nodes.
const javaSection = "java."

var scopes = []setting.Scope{setting.Workload, setting.Profile, setting.Broker, setting.Proxy, setting.Client}

// resolve returns the settings with their scopes. A scope that the maker of a setting has chosen stays.
func resolve(given setting.List, p *profiles.Profile) (setting.List, error) {
	all := slices.Clone(given)

	var errs []error
	for i := range all {
		s := &all[i]
		if s.Scope == "" {
			s.Scope = resolveScope(s.Path, p)
		}
		s.IsLocation = s.Scope == setting.Profile && profiles.IsLocationKey(s.Key())

		// The workload language reports its own settings, together with the errors of the file.
		if s.Scope != setting.Workload && s.Value == "" {
			errs = append(errs, i18n.Errorf("%s: want path=value", s.Origin.Prefix()+s.Concealed().String()))
		}
	}

	return all, errors.Join(errs...)
}

// resolveScope returns the scope that a path names, or else the one that has its key. The workload gets all that the
// profile does not reserve, because its variables and groups have names of the user's choice.
func resolveScope(path string, p *profiles.Profile) setting.Scope {
	for _, scope := range scopes {
		if strings.HasPrefix(path, scope.Qualify("")) {
			return scope
		}
	}

	if strings.HasPrefix(path, javaSection) || slices.Contains(p.ReservedKeys(), path) {
		return setting.Profile
	}
	return setting.Workload
}

// checkUnambiguous returns an error for each setting that names no scope, and whose path is both a variable of the
// workload and a key.
func (l *Loader) checkUnambiguous(variables []string) error {
	var errs []error
	for i, s := range l.settings {
		isKey := s.Scope == setting.Profile || slices.Contains(language.TopKeys(), s.Path)
		if !isKey || !slices.Contains(variables, s.Path) {
			continue
		}

		// A setting that was made with its scope is not in doubt. Its path has to say so too, because a report shows
		// the path in the command that repeats the run.
		if l.config.Settings[i].Scope != "" {
			l.settings[i].Path = s.Scope.Qualify(s.Path)
			continue
		}

		owner := i18n.Sprintf("a key of the workload")
		if s.Scope == setting.Profile {
			owner = i18n.Sprintf("a key of the profile")
		}
		errs = append(errs, ambiguityError(s, s.Scope, owner))
	}

	return errors.Join(errs...)
}

// ambiguityError says that the path of s is both a variable and a key of a scope. owner describes that key.
func ambiguityError(s setting.Setting, scope setting.Scope, owner i18n.Message) error {
	return i18n.Errorf("%s is ambiguous: %s is both a variable of the workload and %s; write %s or %s",
		s.Label(), s.Path, owner, "vars."+s.Path, scope.Qualify(s.Path))
}

// suggestOutsideWorkload returns a hint for a path that the workload does not have, if it resembles a key of another
// scope more than it resembles own, which is the workload's nearest key or "".
func (l *Loader) suggestOutsideWorkload(ctx context.Context, path, own string) i18n.Message {
	if profiles.IsFileOnlyKey(path) {
		return i18n.Sprintf("%s can be set only in a profile file", path)
	}

	// A key that is a common word, such as cluster, is left to the workload if it does not apply to the profile.
	if err := l.profile.CheckApplies(path); err != nil && own == "" && l.profileErr == nil {
		return i18n.MessageOf(err)
	}

	best := own
	for _, other := range l.nearestPaths(ctx, path) {
		if best == "" || distance(path, other) < distance(path, best) {
			best = other
		}
	}

	if best == own {
		return i18n.None
	}
	if best == path { // only the scope is wrong, as in workload.replicas
		best = setting.Profile.Qualify(path)
	}
	return i18n.Sprintf("did you mean `%s`?", best)
}

// nearestPaths returns, from each scope of the target, the path that is nearest to a mistaken one, if any is near.
func (l *Loader) nearestPaths(ctx context.Context, mistaken string) (paths []string) {
	for _, key := range l.profile.ReservedKeys() {
		// The section is easily forgotten, as in heap=1g.
		if strings.EqualFold(lastPart(key), mistaken) {
			paths = append(paths, key)
		}
	}
	if key := strictyaml.Nearest(mistaken, l.profile.ReservedKeys()); key != "" {
		paths = append(paths, key)
	}

	for _, scope := range l.configScopes() {
		if key := profiles.SimilarNodeKey(lastPart(mistaken), l.configKeys(ctx, scope)); key != "" {
			paths = append(paths, scope.Qualify(key))
		}
	}
	return paths
}

// findInOtherScope returns the path of a key that the nodes of one scope lack, if another scope has exactly this key. The
// path names its scope, because the error that suggests it shows the mistaken key without one.
func (l *Loader) findInOtherScope(ctx context.Context, key string, lacking setting.Scope) string {
	if slices.Contains(l.profile.ReservedKeys(), key) {
		return setting.Profile.Qualify(key)
	}
	if slices.Contains(language.TopKeys(), key) {
		return setting.Workload.Qualify(key)
	}

	for _, scope := range l.configScopes() {
		if scope != lacking && slices.Contains(l.configKeys(ctx, scope), key) {
			return scope.Qualify(key)
		}
	}
	return ""
}

// configScopes returns the scopes of the clients, and of the nodes that the target has.
func (l *Loader) configScopes() []setting.Scope {
	if l.profile.UsesProxy() {
		return []setting.Scope{setting.Broker, setting.Proxy, setting.Client}
	}
	return []setting.Scope{setting.Broker, setting.Client}
}

// configKeys returns the known keys of one of configScopes.
func (l *Loader) configKeys(ctx context.Context, scope setting.Scope) []string {
	if scope != setting.Client {
		return l.profile.NodeKeys(ctx, string(scope), l.config.GoSchema) // the scope of nodes is named after their role
	}
	if l.config.ClientKeys == nil {
		return nil
	}
	return l.config.ClientKeys(l.profile)
}

// distance says how far a mistaken path is from a candidate, with or without the candidate's sections.
func distance(mistaken, candidate string) int {
	mistaken = strings.ToLower(mistaken)
	candidate = strings.ToLower(candidate)
	return min(strictyaml.Distance(mistaken, candidate), strictyaml.Distance(mistaken, lastPart(candidate)))
}

func lastPart(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }
