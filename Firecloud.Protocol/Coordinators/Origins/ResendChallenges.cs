using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>
/// Finds out whether the writes of a remote gateway are still wanted after they may have waited in a socket or in a transport
/// session. See "Clients that have left" in docs/internals/protocol.md.
/// </summary>
/// <remarks>
/// A gateway repeats an attempt only in response to a reply, and its batches are ordered. One repeated attempt therefore proves
/// that all later batches are recent.
/// </remarks>
/// <param name="gateways">The known gateways.</param>
internal sealed class ResendChallenges(GatewayTable gateways)
{
    // Attempts that are never repeated are forgotten at this number. A forgotten attempt is only challenged again.
    private const int MaxAttempts = 1 << 17;

    // Beyond this number of unreachable addresses, every new gateway is challenged instead.
    private const int MaxAddresses = 4096;

    private readonly HashSet<(ulong Challenge, RequestId Id, int Attempt)> _returned = [];
    private readonly HashSet<object> _addresses = [];
    private bool _challengesNewGateways;
    private ulong _lastChallenge;

    /// <summary>Challenges every gateway, including those whose first request is still to come.</summary>
    public void ChallengeAll()
    {
        _returned.Clear();
        _lastChallenge++;
        _challengesNewGateways = true;
        foreach (var gateway in gateways.All)
            gateway.Challenge = _lastChallenge;
    }

    /// <summary>Challenges the gateways at one address, including those whose first request is still to come.</summary>
    public void Challenge(object address)
    {
        _lastChallenge++;
        _challengesNewGateways |= _addresses.Count >= MaxAddresses;
        if (!_challengesNewGateways)
            _addresses.Add(address);
        foreach (var gateway in gateways.All)
        {
            if (address.Equals(gateway.From.Address))
                gateway.Challenge = _lastChallenge;
        }
    }

    /// <summary>Challenges a new gateway if its first batch may have been delayed.</summary>
    public void OnFirstBatch(GatewayPeer gateway)
    {
        if (_challengesNewGateways || (gateway.From.Address is { } address && _addresses.Contains(address)))
            gateway.Challenge = _lastChallenge;
    }

    /// <summary>Returns true if a request may execute, or false if its gateway must send it again.</summary>
    public bool Admit(GatewayPeer gateway, Request request)
    {
        if (!gateway.MayHaveAbandoned(request))
            return true;
        if (_returned.Count >= MaxAttempts)
            _returned.Clear();
        var attempt = (gateway.Challenge, request.Id, request.Attempt);
        if (_returned.Add(attempt))
            return false;
        _returned.Remove(attempt);
        gateway.Challenge = 0;
        return true;
    }
}
