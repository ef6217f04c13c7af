package sitebackup

import (
	"context"
	"time"
)

// ScratchDriver is the Job.Driver of a test restore. A node of 0.2.0 refuses it, as it does any unknown driver.
const ScratchDriver = "scratch"

// TestFailure is the error of a test restore whose data could not be restored, or came back different. Any other error
// means that the test could not be made.
type TestFailure string

func (f TestFailure) Error() string { return string(f) }

// Scratch describes the temporary volume of a test restore.
type Scratch struct {
	// Pool is empty if any pool of the node may have the volume.
	Pool  string `json:"pool,omitempty"`
	Bytes int64  `json:"bytes"`
	// FSType is empty if the saved volume's file system is unknown, and for a raw block volume.
	FSType string `json:"fsType,omitempty"`
	// Live means that the files could change while they were saved.
	Live bool `json:"live,omitempty"`
}

// ScratchFiller is a VolumeDriver that can make test restores.
type ScratchFiller interface {
	// FillScratch fills a temporary volume like Fill, calls compare with what has reached the disk, and erases the volume.
	// The context of both functions ends if other volumes need the space.
	FillScratch(ctx context.Context, job RestoreJob, write, compare func(context.Context, View) error) error
}

// ScratchFor returns the temporary volume for a saved one. It is only as large as the files need, if the set records that.
func ScratchFor(v Volume) Scratch {
	s, f := Scratch{Bytes: v.CapacityBytes, FSType: v.Footprint.FSType, Live: v.Method == MethodLive}, v.Footprint
	if v.Block {
		s.Bytes = v.Data.Bytes
	} else if f.Inodes > 0 {
		s.Bytes = f.sizeFrom(64 * mib)
	}
	return s
}

// TestResult is the result of a TestRestore.
type TestResult string

// The results.
const (
	TestPassed  TestResult = "passed"
	TestFailed  TestResult = "failed"
	TestSkipped TestResult = "skipped" // The test could not be made, so nothing is known about the data.
)

// TestRestore is a verification's attempt to restore one volume of a set into a scratch volume, and to compare it.
type TestRestore struct {
	Claim
	// Run is the ID of the verification.
	Run    string     `json:"run"`
	Set    string     `json:"set"`
	Node   string     `json:"node,omitempty"`
	Time   time.Time  `json:"time"`
	Result TestResult `json:"result"`
	Reason string     `json:"reason,omitempty"`
}

// String describes the attempt in one sentence without a final period.
func (t TestRestore) String() string {
	volume := "PVC " + t.Key() + " of set " + t.Set
	switch t.Result {
	case TestPassed:
		return volume + " was restored into a scratch volume on node " + t.Node + ", and matches the set"
	case TestFailed:
		return volume + " failed its test restore on node " + t.Node + ": " + t.Reason
	default:
		return volume + " was not tested: " + t.Reason
	}
}
