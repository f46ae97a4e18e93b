using Firecloud.Client;
using Firecloud.Client.Transactions;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Web;

/// <summary>The amount of stored data that a transaction holds in memory.</summary>
/// <param name="ReadBytes">The size of the values of all distinct keys. A transaction also reads the keys that it writes.</param>
/// <param name="ReturnedBytes">The size of the values that the gets return, including repeated gets.</param>
internal readonly record struct TxnSize(long ReadBytes, long ReturnedBytes)
{
    private const int MinReturnedLimitBytes = 2 << 20;
    private const int ReadLimitFactor = 4;

    /// <summary>Gets the memory for the values and for their JSON form, in bytes.</summary>
    public long MemoryBytes => ReadBytes + ReturnedBytes * RequestAccount.ResponseBytesPerStoredByte;

    /// <summary>Returns the size of the large values that a transaction is expected to read. The size is only a hint.</summary>
    /// <remarks>The conditions have not been evaluated yet, so the branch with the smaller response is assumed.</remarks>
    public static TxnSize Estimate(Txn txn, IEnumerable<Key> distinctKeys, LargeValueSizes sizes)
    {
        return new(
            distinctKeys.Sum(key => (long)sizes.Get(key)),
            txn.Conditions.Count == 0 ? SumGets(true) : Math.Min(SumGets(true), SumGets(false))
        );

        // Count only the gets before the first write to each key, because later gets return the new value, not the stored one.
        long SumGets(bool succeeded) =>
            txn.GetBranch(succeeded)
                .Where(step => step.Range is null)
                .GroupBy(step => step.Key)
                .Sum(steps => (long)sizes.Get(steps.Key) * steps.TakeWhile(step => step.Operation.IsGet).Count());
    }

    /// <summary>Returns the limit of <see cref="ReadBytes"/>.</summary>
    public static long GetReadLimit(SizeLimits limits) => ReadLimitFactor * GetReturnedLimit(limits);

    /// <summary>
    /// Returns the entries read by the transaction's gets and listings, which are those whose values appear in the response.
    /// </summary>
    public static IEnumerable<Entry> GetReturned(Txn txn, TxnResult result) =>
        GetRead(txn, result).Concat(result.Ranges.SelectMany(range => range.Entries).Select(row => row.Value));

    /// <summary>Returns the <see cref="ReturnedBytes"/> of a result.</summary>
    public static long GetReturnedBytes(Txn txn, TxnResult result) =>
        GetRead(txn, result).Sum(entry => (long)entry.StoredBytes.Length) + result.Ranges.Sum(TxnEvaluation.GetListedBytes);

    /// <summary>
    /// Throws if the size exceeds the limits. They are needed because a user may always run one request, regardless of its size.
    /// </summary>
    /// <exception cref="FirecloudRefusedException">A limit is exceeded.</exception>
    public void Validate(SizeLimits limits)
    {
        Check(ReturnedBytes, GetReturnedLimit(limits), "The gets of the transaction return");
        Check(ReadBytes, GetReadLimit(limits), "The current values of the transaction's keys have");

        static void Check(long bytes, long limit, string subject)
        {
            if (bytes > limit)
            {
                throw new FirecloudRefusedException(
                    RefusalReason.InvalidRequest,
                    $"{subject} {bytes} bytes, but the limit over HTTP is {limit}. Nothing was written. Split the transaction, "
                        + "or raise firecloud.limits.value on every node."
                );
            }
        }
    }

    /// <summary>Returns the limit of <see cref="ReturnedBytes"/>.</summary>
    public static long GetReturnedLimit(SizeLimits limits) => Math.Max(2L * limits.MaxValueBytes, MinReturnedLimitBytes);

    private static IEnumerable<Entry> GetRead(Txn txn, TxnResult result) =>
        result.Entries.Where((_, i) => txn.GetBranch(result.Succeeded)[i].Operation.IsGet).OfType<Entry>();
}
