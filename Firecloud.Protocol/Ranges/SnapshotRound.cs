using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>A request that the host of a <see cref="ClusterSnapshot"/> sends once to each of several replicas.</summary>
/// <param name="Members">The receivers.</param>
/// <param name="Request">The request.</param>
/// <param name="TimeoutMs">The time for which the host waits for all responses, in milliseconds.</param>
internal sealed record SnapshotRound(Member[] Members, SnapshotRequest Request, int TimeoutMs)
{
    /// <summary>Gets a value indicating whether only the first member sends records, and the others their hash.</summary>
    public bool ComparesHashes { get; init; }

    /// <summary>Gets or sets the responses in the order of the members, with null for each that did not arrive in time.</summary>
    public SnapshotResponse?[] Responses { get; set; } = [];

    /// <summary>Gets or sets the time for which the host has waited for the responses, in milliseconds.</summary>
    public long ElapsedMs { get; set; }

    /// <summary>Gets the members that have executed the request, with their responses.</summary>
    public IEnumerable<(Member Member, SnapshotResponse Response)> Done =>
        Members.Zip(Responses).Where(pair => pair.Second is { IsDone: true }).Select(pair => (pair.First, pair.Second!));

    public SnapshotRequest GetRequest(Member member) =>
        ComparesHashes && member != Members[0] ? Request with { Step = SnapshotStep.Hash } : Request;
}
