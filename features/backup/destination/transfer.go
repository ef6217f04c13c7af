package destination

import (
	"errors"
	"io"
	"io/fs"
	"sync"
)

var errSize = errors.New("the data does not have the stated size")

// upload is the reader that a backend stores. It withholds the last bytes until the source has ended without an error,
// because a server commits an object as soon as it has the stated size.
type upload struct {
	*call
	mu        sync.Mutex
	source    io.Reader
	remaining int64
	err       error
}

func (u *upload) Read(p []byte) (n int, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.remaining == 0 && u.err == nil {
		return 0, io.EOF
	}
	if err := errors.Join(u.err, u.ctx.Err()); err != nil {
		return 0, err
	}
	u.pause()
	defer u.resume()
	n, err = u.source.Read(p[:min(int64(len(p)), u.remaining)])
	if u.remaining -= int64(n); u.remaining == 0 && err == nil {
		err = u.checkEnd()
	}
	if err == nil || err == io.EOF && u.remaining == 0 {
		return n, nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) { // The clients treat both as a regular end.
		err = errSize
	}
	u.err = err
	return 0, err
}

// checkEnd returns io.EOF if the source ends at the stated size.
func (u *upload) checkEnd() error {
	n, err := io.ReadFull(u.source, make([]byte, 1))
	if n > 0 || u.remaining != 0 {
		return errSize
	}
	return err
}

// detach returns the source's error and prevents further reads, which an HTTP client may attempt after the response.
func (u *upload) detach() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	err := u.err
	u.err = fs.ErrClosed
	return err
}

// download is the reader that Get returns.
type download struct {
	*call
	body io.ReadCloser
}

func (d download) Read(p []byte) (n int, err error) {
	d.resume()
	defer d.pause()
	described := d.do(func() error {
		n, err = d.body.Read(p)
		return err
	})
	if err == io.EOF && d.ctx.Err() == nil {
		return n, io.EOF
	}
	return n, described
}

func (d download) Close() error {
	d.resume()
	defer d.end()
	return d.body.Close()
}
