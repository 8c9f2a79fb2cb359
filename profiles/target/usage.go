package target

import "rmqbench/internal/i18n"

// ErrUsage is wrapped by errors that the input causes, so that trying again cannot succeed.
var ErrUsage = i18n.Errorf("invalid usage or input")

// UsageError returns an error with the text of err that wraps both err and ErrUsage, or nil if err is nil.
func UsageError(err error) error {
	if err == nil {
		return nil
	}
	return usageError{err}
}

type usageError struct{ error }

func (e usageError) Unwrap() error        { return e.error }
func (e usageError) Is(target error) bool { return target == ErrUsage }
