namespace Firecloud.Protocol.Fairness;

/// <summary>
/// The identity of a request's sender, as authenticated by the transport. The default value represents an untrusted sender.
/// </summary>
/// <param name="Address">
/// The address of the peer. Gateway IDs are scoped to this address, so one peer cannot impersonate another peer's gateway.
/// </param>
/// <param name="Principal">
/// The name to which the requests and quotas of a client are charged: its principal, or its verified IP address if the cluster
/// has no secret. The value is null for a member, which has already charged its requests to its own clients.
/// </param>
/// <param name="IsTrusted">
/// True if the peer has authenticated as a cluster member. Members are exempt from the limits on how far and how often a client
/// may raise a ballot.
/// </param>
internal readonly record struct Requester(object? Address, string? Principal, bool IsTrusted)
{
    /// <summary>
    /// Gets a value indicating whether the sender is a member of another cell. Such a member cannot know the cost of its
    /// requests, because it does not store their values, so they wait in the same queue as the requests of clients.
    /// </summary>
    public bool IsOfOtherCell { get; init; }
}
