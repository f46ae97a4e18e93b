namespace Firecloud.Protocol.Messages;

/// <summary>Reports to the other members which principals send frequent requests to this node.</summary>
/// <param name="PrincipalIds">The hashes of the names of the principals.</param>
internal sealed record ActivityReport(IReadOnlyList<ulong> PrincipalIds);
