package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestCreatePrivateFile_CompleteOrAbsent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	create := func(content string, failure error) error {
		return createPrivateFile(path, func(w io.Writer) error {
			_, err := io.WriteString(w, content)
			return errors.Join(err, failure)
		})
	}
	if err := create("half", syscall.ENOSPC); err == nil || !strings.Contains(err.Error(), "--max-size") {
		t.Errorf("got %v on a full disk, want advice about --max-size", err)
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		t.Errorf("got %v, %v after the failure, want an empty directory", left, err)
	}
	if err := create("first", nil); err != nil {
		t.Fatal(err)
	}
	if err := create("second", nil); err == nil {
		t.Error("got no error for an existing file, want one")
	}
	if got, err := os.ReadFile(path); string(got) != "first" {
		t.Errorf("got %q, %v, want the first content", got, err)
	}
}

func TestSupportBundle_InvalidLimits(t *testing.T) {
	for _, flag := range [][2]string{{"--max-size", "big"}, {"--max-size", "0.5Mi"}, {"--timeout", "0s"}} {
		c := root()
		c.SetArgs([]string{"support-bundle", flag[0], flag[1], filepath.Join(t.TempDir(), "absent", "bundle.tar.gz")})
		if err := c.Execute(); err == nil || !strings.HasPrefix(err.Error(), flag[0]) {
			t.Errorf("%v: got %v, want an error about that flag", flag, err)
		}
	}
}
