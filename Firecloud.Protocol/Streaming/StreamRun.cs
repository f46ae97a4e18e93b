using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Streaming;

/// <summary>The result of one round of a <see cref="RecordStream"/>.</summary>
/// <param name="Interval">The keys that the round covers. Each key belongs to exactly one run of the stream.</param>
/// <param name="Records">The records in key order, including tombstones and reserved keys.</param>
internal sealed record StreamRun(KeyInterval Interval, List<StreamedRecord> Records)
{
    /// <summary>Gets the round's sequence number, as counted by <see cref="RecordStream.StartedRounds"/>.</summary>
    public long Round { get; init; }

    /// <summary>Gets a value indicating whether all slices of the round were identical, including the local one.</summary>
    public bool MatchesLocalSlice { get; init; }
}

/// <summary>The newest record that a quorum of replicas returned for a key.</summary>
/// <param name="Key">The key.</param>
/// <param name="Record">The record with the highest version.</param>
/// <param name="IsDecided">True if a quorum has accepted the record. It may nevertheless be locked or have expired.</param>
internal readonly record struct StreamedRecord(Key Key, Record Record, bool IsDecided);
