namespace Firecloud.Protocol.Gateways;

/// <summary>Instructs the actor that hosts a gateway to cancel a request.</summary>
/// <param name="Pending">The request to cancel.</param>
internal sealed record CancelRequest(PendingRequest Pending);
