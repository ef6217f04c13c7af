package etcddb

import (
	"bytes"
	"io"
	"os"
	"reflect"
	"testing"
)

// countingReader counts the calls of ReadAt.
type countingReader struct {
	io.ReaderAt
	reads int
}

func (c *countingReader) ReadAt(p []byte, off int64) (int, error) {
	c.reads++
	return c.ReaderAt.ReadAt(p, off)
}

// For a remote file, each read is a network request.
func TestReadOrigin_FewReads(t *testing.T) {
	b, err := os.ReadFile(write(t, sample(t, 20000)))
	if err != nil {
		t.Fatal(err)
	}
	r := &countingReader{ReaderAt: bytes.NewReader(b)}
	got, err := ReadOrigin(r, int64(len(b)), "x")
	want := origin
	want.Index, want.Term = 0, 0 // ReadOrigin does not read the bucket that holds these.
	if err != nil || !reflect.DeepEqual(got, want) || r.reads > 10 {
		t.Errorf("got %+v, %v after %d reads; want %+v after at most 10", got, err, r.reads, want)
	}
}
