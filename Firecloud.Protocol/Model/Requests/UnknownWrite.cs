namespace Firecloud.Protocol.Model;

/// <summary>
/// Identifies a write whose outcome is unknown, so that its sender can fence it (prevent it from taking effect later).
/// </summary>
/// <remarks>
/// A fence is a further attempt of the same request, with an operation that changes nothing. The owner stores it in the key's
/// deduplication list, so no earlier attempt can take effect after the fence is done.
/// </remarks>
/// <param name="Key">The key of the write.</param>
/// <param name="Id">The ID of the request.</param>
/// <param name="Attempt">The number of the last attempt.</param>
/// <param name="FirstAttemptBallot">The only ballot under which the first attempt can execute.</param>
/// <param name="Floor">The exclusive lower bound for the version of the write.</param>
internal sealed record UnknownWrite(Key Key, RequestId Id, int Attempt, Ballot FirstAttemptBallot, RecordVersion Floor);
