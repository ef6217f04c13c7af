package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Each update uses a new file name, so a symlink that exists before and after a failed Stat was dangling during it.
func TestWriteAtomically_NoDanglingSymlinks(t *testing.T) {
	dir := t.TempDir()
	done := make(chan struct{})
	var reader sync.WaitGroup
	reader.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			all, _ := os.ReadDir(dir)
			for _, d := range all {
				path := filepath.Join(dir, d.Name())
				if strings.HasPrefix(d.Name(), "..") {
					continue
				}
				if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
					continue
				}
				if _, err := os.Lstat(path); err == nil {
					t.Errorf("%s is a dangling symlink", d.Name())
					return
				}
			}
		}
	})
	for i := range 500 {
		name := fmt.Sprintf("key-%d", i)
		if err := writeAtomically(dir, map[string]file{name: {data: []byte("x"), mode: 0o644}}, nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	close(done)
	reader.Wait()
}
