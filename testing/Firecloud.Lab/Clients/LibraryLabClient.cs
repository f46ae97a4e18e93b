using Firecloud.Client;
using Firecloud.TestSupport.Checker;
using RecordVersion = Firecloud.Protocol.Model.RecordVersion;

namespace Firecloud.Lab.Clients;

/// <summary>A test client that uses the Firecloud client library and can reach every node.</summary>
internal sealed class LibraryLabClient(FirecloudClient client) : ILabClient
{
    public async Task<LabResult> RunAsync(Operation operation, TimeSpan timeout) =>
        operation.Kind switch
        {
            OperationKind.Get => ToLabResult(await client.GetAsync(operation.Key, timeout), e =>
                Response.Read(e?.Text, e is null ? null : VersionOf(e.Version))
            ),
            OperationKind.Put => ToLabResult(await client.PutAsync(operation.Key, operation.Value!, timeout: timeout), v =>
                Response.Written(VersionOf(v))
            ),
            OperationKind.CompareAndSetByVersion => ToLabResult(
                await client.CompareAndSetAsync(
                    operation.Key,
                    VersionOf(operation.ExpectedVersion),
                    StoreValue.FromString(operation.Value!),
                    timeout: timeout
                ),
                s => s.Swapped ? Response.Swapped(VersionOf(s.Version)) : Response.NotSwapped()
            ),
            OperationKind.Delete => ToLabResult(await client.DeleteAsync(operation.Key, timeout: timeout), _ =>
                Response.Written()
            ),
            OperationKind.Increment => ToLabResult(await client.IncrementAsync(operation.Key, operation.Delta, timeout), n =>
                Response.Incremented(n)
            ),
            _ => throw new ArgumentException($"The test client does not support {operation.Kind}.", nameof(operation)),
        };

    public ValueTask DisposeAsync() => client.DisposeAsync();

    private static LabResult ToLabResult<T>(FirecloudResult<T> outcome, Func<T, Response> convert) =>
        outcome switch
        {
            Done<T> result => LabResult.Done(convert(result.Value)),
            Refused<T> refused => LabResult.Refused(refused.Reason.ToString(), refused.Message),
            Unknown<T> unknown => LabResult.Unknown("Unknown", unknown.Message),
            _ => throw new InvalidOperationException("Unexpected result type. A result must be Done, Refused or Unknown."),
        };

    public static HistoryVersion? VersionOf(RecordVersion version) =>
        version.IsNone
            ? null
            : new HistoryVersion(
                version.Ballot.Epoch,
                version.Ballot.Round,
                (ulong)version.Ballot.Node,
                version.Ballot.Boot,
                version.Sequence
            );

    private static RecordVersion VersionOf(HistoryVersion? version) =>
        version is { } v && RecordVersion.TryParse(v.ToString(), out var parsed) ? parsed : RecordVersion.None;
}
