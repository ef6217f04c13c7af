// Package inputlimit refuses input that is too large, too deeply nested or expands too far, before a decoder spends
// memory on it. All code that decodes YAML, or reads a file that a user names, goes through this package.
//
// Its errors quote nothing of the input, which can hold keys. The caller adds the input's name.
package inputlimit

import (
	"errors"
	"fmt"
	"strings"
)

// Limits are the bounds for one kind of input. docs/reference/input-limits.md states them.
type Limits struct {
	// Bytes bounds the text.
	Bytes int
	// Depth bounds the nesting. The top value has the depth 1.
	Depth int
	// Values bounds the number of keys and values, with YAML aliases expanded.
	Values int
	// ListItems bounds the items of all lists together, unless it is 0. A decoder makes a struct of up to a kilobyte from
	// each item, even from one of two bytes.
	ListItems int
	// PathBytes bounds Shape.PathBytes, unless it is 0.
	PathBytes int
	// ExpandedBytes bounds the total length of the keys and values of YAML, with aliases expanded.
	ExpandedBytes int
	// CountIndentation adds to ExpandedBytes an estimate of the indentation, for input that is written as YAML again.
	CountIndentation bool
	// Punctuation bounds the number of the characters that introduce the elements of YAML collections.
	Punctuation int
	// NextStep tells the user what to do about input that is too large.
	NextStep string
}

// The kinds of input that several packages read.
var (
	// Request is for the body of a request to the Kubernetes API, and for YAML inside an object. The store takes objects
	// of 1.5 MiB, so every real object is far below these limits.
	Request = Limits{
		Bytes: 3 << 20, Depth: 200, Values: 500_000, PathBytes: 64 << 20, ExpandedBytes: 3 << 20, Punctuation: 600_000,
		NextStep: "make the object smaller",
	}
	// File is for configuration files, kubeconfigs, static pods, Helm values, keys and certificates.
	File = Limits{
		Bytes: 16 << 20, Depth: 200, Values: 500_000, ExpandedBytes: 32 << 20, CountIndentation: true, Punctuation: 600_000,
		NextStep: "check that this is the right file",
	}
	// Manifests is for the manifests of one application or Helm release. It also applies to stored applications, so
	// lowering a limit can make an installed application unreadable.
	Manifests = Limits{
		Bytes: 64 << 20, Depth: 200, Values: 4_000_000, ExpandedBytes: 32 << 20, CountIndentation: true, Punctuation: 2_000_000,
		NextStep: "split the application",
	}
)

// ErrExceeded matches every error that reports input past a limit.
var ErrExceeded = errors.New("the input exceeds a limit")

type limitError string

func (e limitError) Error() string { return string(e) }

func (limitError) Is(target error) bool { return target == ErrExceeded }

func exceeded(format string, args ...any) error { return limitError(fmt.Sprintf(format, args...)) }

// CheckSize refuses input of the given number of bytes if that is more than l.Bytes.
func (l Limits) CheckSize(size int64) error {
	if size > int64(l.Bytes) {
		return exceeded("it is larger than %s: %s", formatSize(l.Bytes), l.NextStep)
	}
	return nil
}

func formatSize(bytes int) string {
	switch {
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%d MiB", bytes>>20)
	case bytes%(1<<10) == 0:
		return fmt.Sprintf("%d KiB", bytes>>10)
	}
	return fmt.Sprintf("%d bytes", bytes)
}

// Counter applies limits to several documents together. The zero value is ready to use.
type Counter struct {
	shape Shape
	bytes int
}

// add counts one key or value. text is empty for a collection.
func (c *Counter) add(l *Limits, text string, at position) error {
	if err := c.shape.add(l, at); err != nil {
		return err
	}
	c.bytes += len(text)
	if l.CountIndentation {
		const wrapDepth = 40 // Once the indentation fills 80 columns, the YAML writer puts each word on a new line.
		lines := 1 + strings.Count(text, "\n")
		if at.depth > wrapDepth {
			lines += strings.Count(text, " ")
		}
		c.bytes += lines * at.depth
	}
	if c.bytes > l.ExpandedBytes {
		return exceeded("it expands to more than %s: use fewer YAML aliases, or %s", formatSize(l.ExpandedBytes), l.NextStep)
	}
	return nil
}

// AddDecoded counts a decoded JSON value and everything in it.
func (c *Counter) AddDecoded(l Limits, value any) error { return c.addDecoded(&l, value, top) }

func (c *Counter) addDecoded(l *Limits, value any, at position) error {
	text, _ := value.(string)
	if err := c.add(l, text, at); err != nil {
		return err
	}
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			if err := c.addDecoded(l, item, at.item()); err != nil {
				return err
			}
		}
	case map[string]any:
		for key, item := range value {
			if err := c.add(l, key, at.key()); err != nil {
				return err
			}
			if err := c.addDecoded(l, item, at.member(len(key))); err != nil {
				return err
			}
		}
	}
	return nil
}
