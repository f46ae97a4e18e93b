using Firecloud.Lab.Clients;

namespace Firecloud.Lab.Bank;

/// <summary>A transaction that moves an amount between two accounts and increments its client's counter.</summary>
internal sealed record Transfer(string From, string To, long Amount, string Counter);

/// <summary>A client of the bank workload, which runs one operation at a time.</summary>
internal interface IBankClient : IAsyncDisposable
{
    /// <summary>Gets <see cref="BankChecker.Library"/> or <see cref="BankChecker.Redis"/>.</summary>
    string Protocol { get; }

    Task<LabResult> TransferAsync(Transfer transfer);

    /// <summary>Reads several keys atomically and, if that succeeds, passes their values to a function.</summary>
    Task<LabResult> ReadAsync(IReadOnlyList<string> keys, Action<IReadOnlyList<string?>> onRead);
}
