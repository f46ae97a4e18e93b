using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>Finds out when every member has erased the deleted ranges, so that the configuration can forget them.</summary>
/// <param name="self">The member slot of the local node.</param>
/// <param name="firstDelayMs">The time from the start of an epoch until the first request, in milliseconds.</param>
internal sealed class ErasureSurvey(int self, int firstDelayMs)
{
    private const int IntervalMs = 1000;

    private uint _epoch;
    private long _askAtMs;
    private MemberSet _finished;

    /// <summary>Gets the requests that the host must send to the members' replicas.</summary>
    public List<(int Member, RangeSliceRequest Request)> Requests { get; } = [];

    /// <summary>Returns true if a configuration has deleted ranges, and all its members have erased them.</summary>
    public bool IsComplete(Configuration configuration) =>
        !configuration.DeletedRanges.IsEmpty && configuration.Epoch == _epoch && _finished == configuration.Votes.AllMembers;

    /// <summary>Adds the requests that are due. Each asks for an empty slice, which the replica sends after a sync.</summary>
    public void OnTick(Configuration configuration, MemberSet active, long nowMs)
    {
        if (configuration.Epoch != _epoch)
        {
            _epoch = configuration.Epoch;
            _askAtMs = nowMs + firstDelayMs;
            _finished = MemberSet.Empty;
        }
        if (configuration.DeletedRanges.IsEmpty || nowMs < _askAtMs)
            return;
        _askAtMs = nowMs + IntervalMs;
        var request = new RangeSliceRequest(
            self,
            Nonce: 0,
            new KeyInterval([], [0]),
            IsReverse: false,
            MaxRecords: 1,
            RangeSliceContent.Records
        )
        {
            Reader = SliceReader.Reconfigurator,
        };
        Requests.AddRange((active - _finished).Select(member => (member, request)));
    }

    public void OnSlice(RangeSlice slice)
    {
        if (slice.Epoch == _epoch && !slice.IsErasing)
            _finished = _finished.With(slice.From);
    }
}
