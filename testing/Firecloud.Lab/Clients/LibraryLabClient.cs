using Firecloud.Client;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Clients;

/// <summary>A test client that uses the Firecloud client library and can reach every node.</summary>
internal sealed class LibraryLabClient(FirecloudClient client) : ILabClient
{
    /// <summary>Gets a value indicating whether the client cancels a slow call instead of letting it time out.</summary>
    public bool Cancels { get; init; }

    public Task<LabResult> RunAsync(Operation operation, TimeSpan timeout) =>
        Cancels ? RunAndCancelAsync(operation, timeout) : RunAsync(client.WithTimeout(timeout), operation, default);

    public ValueTask DisposeAsync() => client.DisposeAsync();

    private async Task<LabResult> RunAndCancelAsync(Operation operation, TimeSpan delay)
    {
        using var cancellation = new CancellationTokenSource(delay);
        try
        {
            return await RunAsync(client, operation, cancellation.Token);
        }
        catch (OperationCanceledException)
        {
            return LabResult.Refused("cancelled");
        }
    }

    private static Task<LabResult> RunAsync(FirecloudClient store, Operation operation, CancellationToken stop) =>
        operation.Kind switch
        {
            OperationKind.Get => ToLabResultAsync(store.GetAsync(operation.Key, stop), e =>
                Response.Read(e?.Text, e?.Version.ToHistoryVersion())
            ),
            OperationKind.Put => ToLabResultAsync(store.PutAsync(operation.Key, operation.Value!, default, stop), v =>
                Response.Written(v.ToHistoryVersion())
            ),
            OperationKind.CompareAndSetByVersion => ToLabResultAsync(
                store.CompareAndSetAsync(
                    operation.Key,
                    ToEntryVersion(operation.ExpectedVersion),
                    operation.Value!,
                    default,
                    stop
                ),
                s => s.Swapped ? Response.Swapped(s.Version.ToHistoryVersion()) : Response.NotSwapped()
            ),
            OperationKind.Delete => ToLabResultAsync(store.DeleteAsync(operation.Key, stop), _ => Response.Written()),
            OperationKind.Increment => ToLabResultAsync(store.IncrementAsync(operation.Key, operation.Delta, default, stop), n =>
                Response.Incremented(n)
            ),
            _ => throw new ArgumentException($"The test client does not support {operation.Kind}.", nameof(operation)),
        };

    private static async Task<LabResult> ToLabResultAsync<T>(Task<T> call, Func<T, Response> convert) =>
        await call.AsResult() switch
        {
            Done<T> result => LabResult.Done(convert(result.Value)),
            Refused<T> refused => LabResult.Refused(refused.Reason.ToString(), refused.Message),
            Unknown<T> unknown => LabResult.Unknown("Unknown", unknown.Message),
            _ => throw new InvalidOperationException("Unexpected result type. A result must be Done, Refused or Unknown."),
        };

    private static EntryVersion ToEntryVersion(HistoryVersion? version) =>
        version is { } v && EntryVersion.TryParse(v.ToString(), out var parsed) ? parsed : EntryVersion.None;
}
