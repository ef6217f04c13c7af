package filesystem

import (
	"context"
	"io"
)

// Look is the former name of ReadState.
//
// Deprecated: Use [ReadState].
func Look(r io.ReaderAt) (s State, err error) { return ReadState(r) }

// Part is the former name of AssignNewUUID.
//
// Deprecated: Use [AssignNewUUID].
func Part(ctx context.Context, fs, path string) error { return AssignNewUUID(ctx, fs, path) }

// Settled is the former name of CheckLogReplayed.
//
// Deprecated: Use [CheckLogReplayed].
func Settled(fs string, r io.ReaderAt) error { return CheckLogReplayed(fs, r) }

// Mend is the former name of Repair.
//
// Deprecated: Use [State.Repair].
func (s State) Mend(ctx context.Context, dev string, size int64) error {
	return s.Repair(ctx, dev, size)
}
