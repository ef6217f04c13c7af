package storage

import (
	"io"
	"os"

	"github.com/pkg/sftp"
)

// session handles the SFTP requests of one connection. It ignores the owners, modes and times that the client sets.
// A write is recorded after it was executed, so that one that overlaps a newer mount counts as late.
type session struct {
	root    *os.Root
	history *History
	mount   int
}

func (s *session) recordWrite(path string) { s.history.addWrite(s.mount, path) }

// relative converts an SFTP path, which is absolute, to a path below the root.
func relative(path string) string { return "." + path }

func (s *session) Fileread(r *sftp.Request) (io.ReaderAt, error) {
	return s.root.Open(relative(r.Filepath))
}

func (s *session) Filewrite(r *sftp.Request) (io.WriterAt, error) { return s.OpenFile(r) }

func (s *session) OpenFile(r *sftp.Request) (sftp.WriterAtReaderAt, error) {
	requested, flags := r.Pflags(), os.O_RDWR
	for flag, set := range map[int]bool{os.O_CREATE: requested.Creat, os.O_TRUNC: requested.Trunc, os.O_EXCL: requested.Excl} {
		if set {
			flags |= flag
		}
	}
	if requested.Creat || requested.Trunc {
		defer s.recordWrite(r.Filepath)
	}
	file, err := s.root.OpenFile(relative(r.Filepath), flags, 0o600)
	if err != nil {
		return nil, err
	}
	return recordedFile{file, s, r.Filepath}, nil
}

func (s *session) Filecmd(r *sftp.Request) error {
	defer s.recordWrite(r.Filepath)
	path := relative(r.Filepath)
	switch r.Method {
	case "Mkdir":
		return s.root.Mkdir(path, 0o700)
	case "Remove", "Rmdir":
		return s.root.Remove(path)
	case "Rename":
		return s.root.Rename(path, relative(r.Target))
	case "Link":
		return s.root.Link(path, relative(r.Target))
	case "Setstat":
		if !r.AttrFlags().Size {
			return nil
		}
		file, err := s.root.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer file.Close()
		return file.Truncate(int64(r.Attributes().Size))
	}
	return sftp.ErrSSHFxOpUnsupported
}

func (s *session) Filelist(r *sftp.Request) (sftp.ListerAt, error) {
	switch r.Method {
	case "Stat":
		info, err := s.root.Stat(relative(r.Filepath))
		return fileList{info}, err
	case "List":
		dir, err := s.root.Open(relative(r.Filepath))
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		infos, err := dir.Readdir(0)
		return fileList(infos), err
	}
	return nil, sftp.ErrSSHFxOpUnsupported
}

type recordedFile struct {
	*os.File
	session *session
	path    string
}

func (f recordedFile) WriteAt(data []byte, offset int64) (int, error) {
	defer f.session.recordWrite(f.path)
	return f.File.WriteAt(data, offset)
}

type fileList []os.FileInfo

func (l fileList) ListAt(page []os.FileInfo, offset int64) (int, error) {
	if offset >= int64(len(l)) {
		return 0, io.EOF
	}
	return copy(page, l[offset:]), nil
}
