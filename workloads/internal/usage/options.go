package usage

import (
	"errors"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

// OptionError is an error with the options that it concerns.
type OptionError struct {
	Err     error
	Options []option.Name
}

// WithOptions returns err as an OptionError if its message has options. It returns any other error, and nil, unchanged.
func WithOptions(err error) error {
	if _, isWrapped := errors.AsType[*OptionError](err); isWrapped || err == nil {
		return err
	}

	names := option.Find(i18n.MessageOf(err))
	if len(names) == 0 {
		return err
	}
	return &OptionError{Err: err, Options: names}
}

// Error returns the text of Err, followed by the field that stands for each flag in it.
func (e *OptionError) Error() string { return e.Translatable().Text }

// Unwrap returns Err.
func (e *OptionError) Unwrap() error { return e.Err }

// Translatable returns the text of Error.
func (e *OptionError) Translatable() i18n.Message {
	var fields []i18n.Message
	for _, name := range e.Options {
		fields = append(fields, i18n.Sprintf("%s stands for %s", name.Flag, name.Field))
	}
	return i18n.Sprintf("%s (%s)", e.Err, i18n.Join(fields, ", "))
}
