package inputlimit

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

const (
	errNoWriter = limitError("it is a pipe that nothing writes to: name a regular file")
	errPipe     = limitError("it is a pipe, which can be read only once: name a regular file")
)

// ReadAll is io.ReadAll for at most l.Bytes. Unlike io.LimitReader, it reports longer input instead of truncating it.
func (l Limits) ReadAll(r io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(r, int64(l.Bytes)+1))
	if err != nil {
		return nil, err
	}
	if err := l.CheckSize(int64(len(content))); err != nil {
		return nil, err
	}
	return content, nil
}

// ReadFile is os.ReadFile for at most l.Bytes, also of a device without an end. It reads a pipe, such as that of a
// shell's process substitution, but does not wait for a writer to open it. Its errors name the path.
func (l Limits) ReadFile(path string) ([]byte, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if err := l.CheckSize(info.Size()); err != nil {
		return nil, readError(path, err)
	}
	content, err := l.ReadAll(file)
	switch {
	case errors.Is(err, ErrExceeded):
		return nil, readError(path, err)
	case err == nil && len(content) == 0 && info.Mode().Type() == fs.ModeNamedPipe:
		return nil, readError(path, errNoWriter)
	}
	return content, err
}

// ReadYAMLFile is ReadFile for a file that must pass CheckYAML.
func (l Limits) ReadYAMLFile(path string) ([]byte, error) {
	text, err := l.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := l.CheckYAML(text); err != nil {
		return nil, readError(path, err)
	}
	return text, nil
}

// CheckFile is for a file that a library will read without limits. It refuses what ReadFile would, and every pipe.
func (l Limits) CheckFile(path string) error { return checkWith(l.ReadFile, path) }

// CheckYAMLFile is like CheckFile for a file that must pass CheckYAML.
func (l Limits) CheckYAMLFile(path string) error { return checkWith(l.ReadYAMLFile, path) }

func checkWith(read func(path string) ([]byte, error), path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeNamedPipe {
		return readError(path, errPipe)
	}
	_, err := read(path)
	return err
}

func readError(path string, err error) error { return &fs.PathError{Op: "read", Path: path, Err: err} }
