package pki

import "time"

// Alone is the former name of RetireOlder.
//
// Deprecated: Use [RetireOlder].
func Alone(all []Generation, now time.Time) (Generation, error) { return RetireOlder(all, now) }

// Forget is the former name of RemoveRetired.
//
// Deprecated: Use [Authority.RemoveRetired].
func (a *Authority) Forget(bundle []byte) []byte { return a.RemoveRetired(bundle) }

// Outlive is the former name of InheritTokenKeys.
//
// Deprecated: Use [InheritTokenKeys].
func Outlive(g Generation, retired []Generation) (Generation, error) {
	return InheritTokenKeys(g, retired)
}
