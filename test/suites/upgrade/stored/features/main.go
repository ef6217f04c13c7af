// Command features writes what the second and later releases store beside the Raft data: the sealed cluster document,
// local volumes, the supply and application records. test/tools/released builds it in the tree of a released commit.
// Its test reads that data with today's code, and expects the description that the release gave of it.
//
//	features FILE.tar.gz     writes the data, and its description to FILE.txt
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/test/suites/upgrade/stored/internal/archive"
)

// Each feature has a directory of its name in the archive.
var features = []struct {
	name     string
	write    func(ctx context.Context, dir string) error
	describe func(ctx context.Context, dir string, w io.Writer) error
}{
	{"seal", writeSealed, describeSealed},
	{"volumes", writeVolumes, describeVolumes},
	{"supply", writeSupply, describeSupply},
	{"applications", writeApplications, describeApplications},
}

func main() {
	if len(os.Args) != 2 || !strings.HasSuffix(os.Args[1], ".tar.gz") {
		fmt.Fprintln(os.Stderr, "usage: features FILE.tar.gz")
		os.Exit(2)
	}
	if err := write(context.Background(), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "features:", err)
		os.Exit(1)
	}
}

func write(ctx context.Context, file string) error {
	dir, err := os.MkdirTemp("", "features")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	for _, f := range features {
		own := filepath.Join(dir, f.name)
		if err := os.Mkdir(own, 0o700); err != nil {
			return err
		}
		if err := f.write(ctx, own); err != nil {
			return fmt.Errorf("write %s: %w", f.name, err)
		}
	}
	if err := archive.Pack(file, dir); err != nil {
		return err
	}
	text, err := describe(ctx, dir)
	if err != nil {
		return err
	}
	return os.WriteFile(strings.TrimSuffix(file, ".tar.gz")+".txt", []byte(text), 0o644)
}

// describe opens each feature's data with the product's code, and lists what it finds.
func describe(ctx context.Context, dir string) (string, error) {
	var text strings.Builder
	for _, f := range features {
		printLine(&text, "[%s]", f.name)
		if err := f.describe(ctx, filepath.Join(dir, f.name), &text); err != nil {
			return "", fmt.Errorf("read %s: %w", f.name, err)
		}
	}
	return text.String(), nil
}

func printLine(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
