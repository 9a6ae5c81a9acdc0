package apitest

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
)

// Snapshot copies all that etcd has stored to a new directory, for [Server.Restore].
func (s *Server) Snapshot() (dir string, err error) {
	time.Sleep(settled)
	if err := s.etcd.Stop(); err != nil {
		return "", err
	}
	if dir, err = os.MkdirTemp(s.dir, "snapshot"); err == nil {
		err = os.CopyFS(dir, os.DirFS(s.data()))
	}
	if goOn := s.etcd.Signal(syscall.SIGCONT); err == nil {
		err = goOn
	}
	if err != nil {
		return "", fmt.Errorf("copy the data of etcd: %w", err)
	}
	return dir, nil
}

// settled is more than the time after which etcd commits a write to its database
// (--backend-batch-interval).
const settled = 300 * time.Millisecond

// Restore starts etcd and the API server again with the data of a snapshot. If bump is not zero,
// the next revision is higher than the snapshot's by this number, as after
// `etcdutl snapshot restore --bump-revision --mark-compacted`.
func (s *Server) Restore(ctx context.Context, snapshot string, bump int64) error {
	s.api.Kill()
	s.etcd.Kill()
	err := os.RemoveAll(s.data())
	if err == nil {
		err = os.CopyFS(s.data(), os.DirFS(snapshot))
	}
	if err == nil && bump != 0 {
		err = bumpRevision(filepath.Join(s.data(), "member", "snap", "db"), bump)
	}
	if err != nil {
		return fmt.Errorf("restore a snapshot: %w", err)
	}
	if err := s.startEtcd(); err != nil {
		return err
	}
	return s.Restart(ctx)
}

// bumpRevision adds a revision without a key to etcd's database, and marks all earlier ones as
// compacted. A revision is stored as two numbers with an underscore between them.
func bumpRevision(path string, by int64) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.Update(func(tx *bbolt.Tx) error {
		revisions := tx.Bucket([]byte("key"))
		last, _ := revisions.Cursor().Last()
		next := bytes.Clone(last[:17])
		binary.BigEndian.PutUint64(next, binary.BigEndian.Uint64(last)+uint64(by))
		if err := revisions.Put(next, []byte{}); err != nil {
			return err
		}
		compacted := bytes.Clone(next)
		binary.BigEndian.PutUint64(compacted[9:], 0)
		return tx.Bucket([]byte("meta")).Put([]byte("scheduledCompactRev"), compacted)
	})
}
