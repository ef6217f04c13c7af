package records

import (
	"context"
	"errors"
)

// Update reads a key from the local replica, lets change modify its value, and writes the result. It starts again if the
// key has changed meanwhile. change gets the zero value if the key does not exist. Nothing is written if it returns
// false or an error.
func Update[T any](ctx context.Context, s Store, key string, change func(*T) (write bool, err error)) error {
	return Retry(func() error {
		var value T
		version, err := s.Get(key, &value)
		if err != nil {
			return err
		}
		write, err := change(&value)
		if err != nil || !write {
			return err
		}
		return s.Write(ctx, map[string]any{key: value}, version)
	})
}

// Retry calls attempt until it returns anything but ErrChanged. It serves the changes that Update cannot express, such as
// those of several keys. Each attempt must read its keys again.
func Retry(attempt func() error) error {
	for {
		if err := attempt(); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}
