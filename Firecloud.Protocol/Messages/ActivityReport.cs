namespace Firecloud.Protocol.Messages;

/// <summary>Notifies the other members of the principals that have recently sent small requests to a node.</summary>
/// <param name="PrincipalIds">The hashes of the names of up to two principals.</param>
internal sealed record ActivityReport(IReadOnlyList<ulong> PrincipalIds);
