using Akka.Actor;
using Firecloud.Actors.Settings;

namespace Firecloud.Actors.Services;

/// <summary>
/// Keeps the watch responses that the transport has dropped because their client was unreachable. An idle client may not notice a
/// short link failure, and would wait for such a response until its request times out.
/// </summary>
internal sealed class UndeliveredResponses
{
    // After this time, the client has sent a new request.
    private const long RetentionMs = 4000;
    private const int MaxResponses = 1024;

    private readonly List<(IActorRef Client, Credential? Credential, object Response, long AtMs)> _responses = [];

    public bool IsEmpty => _responses.Count == 0;

    public void Add(IActorRef client, Credential? credential, object response, long nowMs)
    {
        if (_responses.Count < MaxResponses)
            _responses.Add((client, credential, response, nowMs));
    }

    public void Expire(long nowMs)
    {
        while (!IsEmpty && nowMs - _responses[0].AtMs >= RetentionMs)
            _responses.RemoveAt(0);
    }

    /// <summary>Passes the responses for a peer to a function, unless their credential is revoked, and removes them.</summary>
    public void Resend(Address peer, Action<IActorRef, object> send)
    {
        foreach (var (client, credential, response, _) in _responses)
        {
            if (client.Path.Address == peer && credential is not { IsRevoked: true })
                send(client, response);
        }
        _responses.RemoveAll(each => each.Client.Path.Address == peer);
    }
}
