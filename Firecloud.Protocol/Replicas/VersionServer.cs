using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Lists the key versions of Merkle tree leaves for the anti-entropy of other replicas, in steps.</summary>
/// <remarks>A response can end within a leaf. The same member's next request for that leaf continues there.</remarks>
/// <param name="store">The replica's record store.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="maxResponseBytes">The approximate maximum size of one response, in bytes.</param>
/// <param name="send">Sends a response to the replica of a member.</param>
internal sealed class VersionServer(IRecordStore store, int self, int maxResponseBytes, Action<int, object> send) : IBulkTask
{
    private const int BytesPerVersion = 48; // The estimated size of one version entry, excluding the key.

    // A slow or throttled replica responds with fewer versions after this time, so that the request does not time out.
    private const int MaxReadMs = 250;

    // For each leaf that a member has received in part, the last key listed so far.
    private readonly Dictionary<(int Member, int Shard, int Leaf), Key> _resumeKeys = [];
    private readonly List<PendingRead> _reads = [];
    private long _nowMs;

    public bool HasWork => _reads.Count > 0;

    public void OnTick(long nowMs) => _nowMs = nowMs;

    public void OnRequest(VersionsRequest request)
    {
        _reads.RemoveAll(read => read.Request.From == request.From); // The member has abandoned any earlier request.
        _reads.Add(new PendingRead(request, _nowMs + MaxReadMs));
    }

    /// <summary>Reads some versions for the member whose turn it is, and responds when enough have been read.</summary>
    public void Step()
    {
        var read = _reads[0];
        _reads.RemoveAt(0);
        var budget = new ReadBudget();
        while (!budget.IsSpent && !IsComplete(read))
            ContinueLeaf(read, ref budget);
        if (IsComplete(read) || _nowMs >= read.DueMs)
            send(read.Request.From, new VersionsResponse(self, read.Request.Nonce, read.Versions));
        else
            _reads.Add(read);
    }

    private bool IsComplete(PendingRead read) =>
        read.FinishedLeaves == read.Request.Leaves.Count || read.Bytes >= maxResponseBytes;

    private void ContinueLeaf(PendingRead read, ref ReadBudget budget)
    {
        var (shard, leaf) = read.Request.Leaves[read.FinishedLeaves];
        var position = (read.Request.From, shard, leaf);
        Key? after = _resumeKeys.Remove(position, out var last) ? last : null;
        // This lists more keys than the budget has reads, so the loop completes only at the end of the leaf.
        foreach (var key in store.GetKeys(shard, leaf, after, ReadBudget.MaxReads + 1))
        {
            if (budget.IsSpent || IsComplete(read))
            {
                _resumeKeys[position] = read.Versions[^1].Key;
                return;
            }
            var local = store.GetMetadata(shard, key);
            budget.CountRead(local.ValueBytes);
            read.Versions.Add(new KeyVersion(key, local.Version, local.Digest, local.IsTombstone));
            read.Bytes += key.Length + BytesPerVersion;
        }
        budget.CountRead(valueBytes: 0); // Listing the keys costs a read even if the leaf is empty.
        read.FinishedLeaves++;
    }

    private sealed class PendingRead(VersionsRequest request, long dueMs)
    {
        public VersionsRequest Request => request;

        public long DueMs => dueMs;

        public List<KeyVersion> Versions { get; } = [];

        public int FinishedLeaves { get; set; }

        public int Bytes { get; set; }
    }
}
