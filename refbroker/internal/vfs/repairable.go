package vfs

import "errors"

// ErrRepairable marks a problem in a store directory that the operator can fix, such as a damaged
// config file or a file of the wrong size. Errors that match it name the file and the remedy.
var ErrRepairable = errors.New("store directory")

// Repairable returns err with the same text, marked so that it also matches ErrRepairable.
func Repairable(err error) error { return repairableError{err} }

type repairableError struct{ error }

func (e repairableError) Is(target error) bool { return target == ErrRepairable }
func (e repairableError) Unwrap() error        { return e.error }
