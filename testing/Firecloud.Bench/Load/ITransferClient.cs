using System.Globalization;
using Firecloud.Client;

namespace Firecloud.Bench.Load;

/// <summary>A store under test that supports transactions over several keys.</summary>
internal interface ITransferStore : IBenchmarkStore
{
    /// <summary>
    /// Creates transfer clients, which share connections in the same way as the clients in the other benchmarks.
    /// </summary>
    Task<IReadOnlyList<ITransferClient>> ConnectTransfersAsync(int clients);
}

/// <summary>Moves amounts between accounts. An account is a key whose value is a decimal number.</summary>
internal interface ITransferClient
{
    /// <summary>Gets the time after which a transfer fails, which is the default timeout of the Firecloud client.</summary>
    static TimeSpan Timeout { get; } = new FirecloudClientOptions().OperationTimeout;

    Task SetAsync(string account, long balance);

    Task<long> GetAsync(string account);

    /// <summary>Reads and writes both accounts atomically, and retries after a conflict.</summary>
    /// <returns>Null if the transfer has committed, and otherwise a description of the error.</returns>
    Task<string?> TransferAsync(string from, string to, long amount);

    static string Format(long balance) => balance.ToString(CultureInfo.InvariantCulture);

    static long Parse(ReadOnlySpan<byte> value) => long.Parse(value, CultureInfo.InvariantCulture);
}
