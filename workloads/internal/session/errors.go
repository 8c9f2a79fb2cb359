package session

import (
	"crypto/tls"
	"crypto/x509"
	"errors"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load/observe"
	"rmqbench/workloads/internal/load/setup"
	"rmqbench/workloads/internal/resources"
)

// IsSetupProblem reports whether an error that has prevented a run would prevent every other run too.
func IsSetupProblem(err error) bool {
	for _, cause := range []error{
		resources.ErrInUse, observe.ErrCannotWatch, setup.ErrFileLimit, workloads.ErrUnknownBroker, wire.ErrCluster,
		inforce.ErrNotEffective, resources.ErrOtherCluster,
	} {
		if errors.Is(err, cause) {
			return true
		}
	}

	isTLSProblem := errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.HostnameError)) ||
		errors.As(err, new(tls.RecordHeaderError))
	return isTLSProblem || driver.IsSetupError(err)
}

// startError returns nil if err is nil.
func startError(err error) error {
	if err == nil {
		return nil
	}
	return i18n.CodedErrorf("target.startFailed", "the cluster is not available: %w", err)
}

// ExplainLoadError says why the load could not begin, and what to do: err is often only the consequence of a node's
// death, or of a permission that the user lacks.
func (s *Session) ExplainLoadError(err error) error {
	return loadStartError(s.explain(err), s.exits.firstExit(exitGrace))
}

func (s *Session) explain(err error) error {
	return explainSetupError(access.Explain(err, s.cfg.Profile), s.cfg.Plan, s.cfg.Profile)
}

func loadStartError(err error, exit *profiles.Exit) error {
	if exit != nil {
		return i18n.Errorf("%s died before the load began (%w): its log is %s", exit.Node.Name, exit.Err, exit.Node.Log)
	}
	return i18n.CodedErrorf("load.startFailed", "the load could not be started: %w", err)
}

// explainSetupError adds advice to an error from the checks before the load. It returns other errors unchanged.
func explainSetupError(err error, plan *workloads.Plan, p *profiles.Profile) error {
	asTheyAre := i18n.Sprintf(
		"; client-only mode uses the workload's names as they are, with namespace%% before them if %s namespace is given", option.Set)
	var help i18n.Message
	switch {
	case errors.Is(err, driver.ErrMessageType):
		help = i18n.Sprintf("Use a topic of the type that the producers send (mqadmin updateTopic -a +message.type=TYPE), " +
			"or change their `ordered`, `delay` or `transaction`")
	case errors.Is(err, driver.ErrNoTopic) && plan.TestsApplication():
		help = i18n.Sprintf("A run does not create the topics of `watch` and `match`. Write the names that the application uses, "+
			"add %s namespace if it has one, or have the topic created (mqadmin updateTopic)", option.Set)
	case !p.ClientOnly():
		return err
	case errors.Is(err, driver.ErrNoTopic):
		help = i18n.Sprintf("Have the topic created (mqadmin updateTopic), or name an existing one%s", asTheyAre)
	case errors.Is(err, driver.ErrNoGroup):
		help = i18n.Sprintf("Have the group created (mqadmin updateSubGroup), or name an existing one%s", asTheyAre)
	default:
		return err
	}

	return i18n.Errorf("%w\n%s", err, help)
}
