// Prints a write-ahead log as JSON, as etcd's own packages read it. Tests compare the lab's screen with it.
//
//	dump-wal DATA_DIRECTORY/member/wal
package main

import (
	"encoding/json"
	"log"
	"os"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Returns "" for the kinds of requests that the tests do not compare.
func describe(entry *raftpb.Entry) string {
	if len(entry.GetData()) == 0 {
		return "new leader"
	}
	var request etcdserverpb.InternalRaftRequest
	if entry.GetType() != raftpb.EntryNormal || proto.Unmarshal(entry.GetData(), &request) != nil || request.Put == nil {
		return ""
	}
	return "put " + string(request.Put.Key) + "=" + string(request.Put.Value)
}

func main() {
	files, err := wal.OpenForRead(nil, os.Args[1], &walpb.Snapshot{})
	check(err)
	data, state, entries, err := files.ReadAll()
	check(err)
	var metadata etcdserverpb.Metadata
	check(proto.Unmarshal(data, &metadata))
	var rows []map[string]any
	for _, entry := range entries {
		rows = append(rows, map[string]any{"index": entry.GetIndex(), "term": entry.GetTerm(), "request": describe(entry)})
	}
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"id": metadata.GetNodeID(), "term": state.GetTerm(), "vote": state.GetVote(), "entries": rows,
	}))
}
