using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Tests.Protocol;

/// <summary>Runs the <see cref="RefreshScanner"/> of the master, and collects its requests.</summary>
internal sealed class ScannerHarness
{
    public static readonly ReplicaLimits Limits = new(48 << 10, new AntiEntropyLimits(0, 0, 48 << 10)) { KeysPerRefresh = 10 };

    private readonly RefreshScanner _scanner;
    private readonly Configuration _configuration;
    private List<RefreshRequest> _sent = [];
    private long _nowMs;

    public ScannerHarness(IRecordStore store, Configuration configuration) =>
        (_scanner, _configuration) = (
            new RefreshScanner(store, configuration, 0, Limits, (_, request) => _sent.Add(request)),
            configuration
        );

    public Queue<(Key Key, long ValueBytes)> TooOldKeys => _scanner.TooOldKeys;

    public long WallMs { get; set; }

    public List<RefreshRequest> Tick(int afterMs = RefreshScanner.RestMs)
    {
        _sent = [];
        _scanner.OnTick(_configuration, _configuration.Votes.AllMembers, _nowMs += afterMs, WallMs);
        return _sent;
    }

    public List<RefreshRequest> Respond(RefreshRequest request, bool hasWritten = false, int batchFactor = 1)
    {
        _sent = [];
        _scanner.OnResponse(new RefreshResponse(0, request.Id, hasWritten, batchFactor));
        return _sent;
    }

    /// <summary>
    /// Ticks the scanner and responds to its requests until it sends no more. Returns the requests and changes no keys.
    /// </summary>
    public List<RefreshRequest> TickAndRespond(int afterMs = RefreshScanner.RestMs)
    {
        var requests = Tick(afterMs);
        for (var i = 0; i < requests.Count; i++)
            requests.AddRange(Respond(requests[i]));
        return requests;
    }
}
