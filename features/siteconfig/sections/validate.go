package sections

import "errors"

// Validate checks what does not depend on the site. It joins the errors, each of which begins with a dotted key and ": ".
func (s Sections) Validate() error {
	var errs keyErrors
	s.Network.validate(&errs)
	s.Security.validate(&errs)
	validatePools(s.AddressPools, &errs)
	s.DNS.validate(&errs)
	s.Fencing.validate(&errs)
	s.Storage.validate(&errs)
	return errors.Join(errs...)
}

// errorOf drops the result of a parser.
func errorOf[T any](_ T, err error) error { return err }

// valid drops the error of a parser whose input has passed Validate.
func valid[T any](value T, _ error) T { return value }
