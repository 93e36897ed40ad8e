(ns tuplet.core
  "Tuplet for Clojure: vectors are tuples, and templates contain values and predicates.

    (with-open [client (t/connect)]
      (let [space (t/space client \"default\")]
        (t/write! space [:order 17 \"new\"])
        (t/take! space [:order int? \"new\"])))

  Keywords are stored as strings. The tag and the keys of maps come back as keywords, and other
  keywords as strings. Times are milliseconds or Durations."
  (:refer-clojure :exclude [await count get max min read])
  (:require [clojure.core :as core]
            [clojure.string :as string])
  (:import (clojure.lang Counted IDeref ILookup)
           (dev.tuplet Batch$Handler Claim Claim$Step Definition Event Event$Kind Failure Handler Match Reads Space State
                       StepChanges Subscription$From Template Transaction Tuple TupletClient TupletClient$Builder UpdateOptions View Worker WorkerOptions Write)
           (java.lang AutoCloseable Record)
           (java.nio.file Path)
           (java.time Duration Instant ZoneId)
           (java.util Date List Map Optional)
           (java.util.function BiConsumer Consumer Function)))

(set! *warn-on-reflection* true)

;;; Values and templates

(defn- stored [value]
  (cond
    (= ::slept value) nil
    (keyword? value) (subs (str value) 1)
    (map? value) (into {} (map (fn [[k v]] [(stored k) (stored v)])) value)
    (sequential? value) (mapv stored value)
    (integer? value) (long value)
    (instance? Date value) (.toInstant ^Date value)
    :else value))

(defn- plain [value]
  (cond
    (instance? Map value) (into {} (map (fn [[k v]] [(keyword k) (plain v)])) value)
    (instance? List value) (mapv plain value)
    :else value))

(defn- ->tuple ^Record [tuple]
  (cond
    (instance? Record tuple) tuple
    (sequential? tuple) (Tuple. (stored tuple))
    :else (throw (IllegalArgumentException. (str "expected a tuple such as [:order 17], got " (type tuple))))))

(defn- ->tuples ^List [tuples]
  (if (or (nil? tuples) (sequential? tuples))
    (mapv ->tuple tuples)
    (throw (IllegalArgumentException. (str "expected tuples such as [[:done 17]], or nil, got " (type tuples))))))

(defn- <-tuple [^Tuple tuple]
  (when tuple
    (let [fields (update (plain (.fields tuple)) 0 #(if (string? %) (keyword %) %))]
      (with-meta fields {::read fields}))))

(defn- read? "Whether a call has returned this tuple, and the program has not changed it." [value]
  (some-> (meta value) ::read (= value)))

(def more "At the end of a template, matches any number of additional fields." (Match/rest))

(defn between "Matches values from low to high, both included." [low high] (Match/between (stored low) (stored high)))
(defn at-least "Matches this value and greater ones." [low] (Match/atLeast (stored low)))
(defn at-most "Matches this value and smaller ones." [high] (Match/atMost (stored high)))
(defn prefix "Matches strings that begin with this one." [^String text] (Match/prefix text))

(def ^:private predicates
  {any? (Match/any), some? (Match/not nil), nil? nil, boolean? Boolean, true? true, false? false
   int? Long, integer? Long, number? Number, double? Number, pos? (Match/greaterThan 0), neg? (Match/lessThan 0)
   string? String, keyword? String, bytes? (class (byte-array 0)), inst? Instant, vector? List, map? Map})

(defn- condition? [field]
  (or (fn? field) (set? field) (instance? Match field)
      (and (map? field) (some condition? (vals field)))
      (and (sequential? field) (some condition? field))))

(defn- matcher [field]
  (cond
    (not (condition? field)) (stored field)
    (instance? Match field) field
    (set? field) (Match/oneOf (object-array (map stored field)))
    (map? field) (Match/record (into {} (map (fn [[k v]] [(stored k) (matcher v)])) field))
    (sequential? field) (Match/list (object-array (map matcher field)))
    (contains? predicates field) (predicates field)
    :else (throw (IllegalArgumentException.
                  (str "the servers cannot run " field "; use a value, a set, between, prefix, or one of any? some? nil? "
                       "boolean? int? number? pos? neg? string? bytes? inst? vector? map?")))))

(defn ->template "Returns the Template for calls of the Java API." ^Template [template]
  (if (sequential? template)
    (Template/of ^objects (object-array (map matcher template)))
    (throw (IllegalArgumentException. (str "expected a template such as [:order int?], got " (pr-str template))))))

(defn- duration ^Duration [time]
  (if (instance? Duration time) time (Duration/ofMillis (long time))))

(defn- constant [type k]
  (Enum/valueOf type (string/upper-case (name k))))

(defn- constants [type ks]
  (into-array type (map #(constant type %) ks)))

(defn- checked
  "Throws if an option is misspelled, because it would have no effect."
  [options & known]
  (when-some [unknown (seq (remove (set known) (keys options)))]
    (throw (IllegalArgumentException. (str "unknown option " (first unknown) "; use one of " (string/join " " known)))))
  options)

(defn- sorted-template ^Template [template {:keys [order-by descending]}]
  (cond-> (->template template)
    order-by (.orderBy (str order-by))
    descending (.descending)))

(defmacro ^:private on-either
  "Calls a method that a Space and a Transaction both have."
  [target method & args]
  (let [as #(with-meta target {:tag %})]
    `(if (instance? Transaction ~target)
       (. ~(as `Transaction) ~method ~@args)
       (. ~(as `Space) ~method ~@args))))

(defn- waiting ^Space [space]
  (if (instance? Transaction space)
    (throw (IllegalArgumentException. "in a transaction, pass :wait to transact!"))
    space))

;;; Clients and calls

(defn connect
  "Returns a client, for `with-open`. Without a URL it uses TUPLET_SERVER. Options: :token, :timeout,
  :session-lease, :expose-token, and the files :token-file, :ca, :cert and :key."
  (^TupletClient [] (connect nil nil))
  (^TupletClient [url] (connect url nil))
  (^TupletClient [url options]
   (let [{:keys [token token-file ca cert key timeout session-lease expose-token]}
         (checked options :token :token-file :ca :cert :key :timeout :session-lease :expose-token)
         path #(some-> % str (Path/of (make-array String 0)))
         ^TupletClient$Builder builder (TupletClient/builder)]
     (when url (.url builder url))
     (when token (.token builder token))
     (when token-file (.tokenFile builder (path token-file)))
     (when ca (.ca builder (path ca)))
     (when (or cert key) (.cert builder (path cert) (path key)))
     (when timeout (.timeout builder (duration timeout)))
     (when session-lease (.sessionLease builder (duration session-lease)))
     (.connect (.exposeToken builder (boolean expose-token))))))

(defn space "Returns the space with this name." ^Space [^TupletClient client name]
  (.space client name))

(defn timed
  "Returns a tuple with a :lease, a :delay or, for `put!`, a :max-delay, for example as the result of a handler."
  [tuple options]
  (let [{:keys [lease delay max-delay]} (checked options :lease :delay :max-delay)]
    (cond-> (Write/of (->tuple tuple))
      lease (.lease (duration lease))
      delay (.delay (duration delay))
      max-delay (.maxDelay (duration max-delay)))))

(defn write!
  "Writes a tuple. Options: :lease and :delay."
  ([space tuple] (write! space tuple nil))
  ([space tuple options] (on-either space write (timed tuple options))))

(defn write-many! "Writes up to 1,000 tuples." [space tuples]
  (on-either space writeMany (->tuples tuples)))

(defn read
  "Waits for a match, and returns it without removing it. With :wait (not in a transaction), returns nil after
  this time. :order-by, such as 2 or \"3.team\", finds the lowest value of this field first, or with :descending the highest."
  ([space template] (read space template nil))
  ([space template options]
   (let [template (sorted-template template (checked options :wait :order-by :descending))]
     (<-tuple (if-some [wait (:wait options)]
                (.orElse (.read (waiting space) template (duration wait)) nil)
                (on-either space read template))))))

(defn read-if-exists
  "Like `read`, but returns nil instead of waiting."
  ([space template] (read-if-exists space template nil))
  ([^Reads space template options]
   (let [template (sorted-template template (checked options :order-by :descending))]
     (<-tuple (.orElse (.readIfExists space template) nil)))))

(defn read-many
  "Returns a vector of all matches, and fails beyond 1,000 or 3.25 MiB: see `read-page`.
  Options: :limit, :states, such as [:dead], :order-by and :descending."
  ([space template] (read-many space template nil))
  ([^Reads space template options]
   (let [{:keys [limit states]} (checked options :limit :states :order-by :descending)]
     (mapv <-tuple (if limit
                     (.readMany space (sorted-template template options) (int limit) (constants State states))
                     (.readMany space (sorted-template template options) (constants State states)))))))

(defn count
  "Returns the number of matches. Option: :states, by default all but :handed."
  ([space template] (count space template nil))
  ([^Reads space template options]
   (.count space (->template template) (constants State (:states (checked options :states))))))

(defn take!
  "Waits for a match, removes it and returns it. With :wait, returns nil after this time. Sorts like `read`."
  ([space template] (take! space template nil))
  ([space template options]
   (let [template (sorted-template template (checked options :wait :order-by :descending))]
     (<-tuple (if-some [wait (:wait options)]
                (.orElse (.take (waiting space) template (duration wait)) nil)
                (on-either space take template))))))

(defn take-if-exists!
  "Like `take!`, but returns nil instead of waiting."
  ([space template] (take-if-exists! space template nil))
  ([space template options]
   (let [template (sorted-template template (checked options :order-by :descending))
         ^Optional match (on-either space takeIfExists template)]
     (<-tuple (.orElse match nil)))))

;;; Transactions

(defn- body ^Function [f]
  (reify Function (apply [_ tx] (f tx))))

(defn transact!
  "Calls f with a transaction, commits it, and returns f's result. Pass the transaction instead of the
  space to the functions that read, write, take, put, update, delete, increment and cancel. After a conflict, f runs
  again, so it must have no other side effects. Option: :wait, how long it can wait in `read`, `take!`,
  `increment!` and `retry!`."
  ([space f] (transact! space f nil))
  ([^Space space f options]
   (if-some [wait (:wait (checked options :wait))]
     (.transactAndGet space (duration wait) (body f))
     (.transactAndGet space (body f)))))

(defn retry! "Discards this run of a transaction, and runs it again when something that it has read changes."
  [^Transaction tx]
  (.retry tx))

;;; Keys and queries

(defn define!
  "Gives a tag, or a vector of tags, a key, an order or limits. Call it at each start. Options: :key, such as 1,
  [1 2] or \"1.id\", :unique, :ordered, :fair, :weights, :priority, :split, :overtake, :version, and :concurrency and :rate,
  which are maps of :total and :per-key. See dev.tuplet.Definition."
  [^Space space tags options]
  (let [{:keys [key unique ordered fair weights priority concurrency rate split overtake version]}
        (checked options :key :unique :ordered :fair :weights :priority :concurrency :rate :split :overtake :version)
        listed #(if (sequential? %) % [%])
        ^Definition weighted (reduce-kv #(.weight ^Definition %1 (str (stored %2)) %3)
                                        (Definition/of (object-array (stored (listed tags)))) weights)]
    (run! #(checked % :total :per-key) [concurrency rate])
    (.define space (cond-> weighted
                     key (.key (into-array String (map str (listed key))))
                     unique (.unique)
                     ordered (.ordered)
                     fair (.fair)
                     (some? split) (.split (boolean split))
                     (some? overtake) (.overtake (boolean overtake))
                     priority (.priority (str priority))
                     (:total concurrency) (.concurrency (:total concurrency))
                     (:per-key concurrency) (.concurrencyPerKey (:per-key concurrency))
                     (:total rate) (.rate (:total rate))
                     (:per-key rate) (.ratePerKey (:per-key rate))
                     version (.version version)))))

(defn put!
  "Sets the tuple of a unique key. Options: :lease, and to debounce a job, :delay and :max-delay."
  ([space tuple] (put! space tuple nil))
  ([space tuple options] (on-either space put (timed tuple options))))

(defn get "Returns the tuple with a unique key, or nil. A key of several fields is a vector." [^Reads space tag key]
  (<-tuple (.orElse (.get space ^Object (stored tag) (stored key)) nil)))

(defn get-many "Returns a tuple or nil for each of up to 1,000 keys." [^Reads space tag keys]
  (mapv #(<-tuple (.orElse ^Optional % nil)) (.getMany space ^Object (stored tag) ^List (mapv stored keys))))

(defn delete!
  "Removes the tuple with a unique key, or all matches of a template, even claimed ones. No job can clean up: see
  `cancel!`. Returns their number. A transaction needs a key, and returns nil."
  ([^Space space template] (.delete space (->template template) ^"[Ldev.tuplet.State;" (constants State nil)))
  ([space tag key] (on-either space delete ^Object (stored tag) ^Object (stored key))))

(defn update!
  "Sets fields of the one match by their positions, such as {2 :sold}, and returns whether there was one. In a transaction,
  returns nil, and without a match the commit fails with CONDITION_FAILED. A record with a lease needs the option :lease,
  which is a time, :forever or :keep. A job with steps needs :keep-steps."
  ([space template values] (update! space template values nil))
  ([space template values options]
   (let [{:keys [lease keep-steps]} (checked options :lease :keep-steps)
         ^UpdateOptions options (case lease
                                  nil (UpdateOptions/defaults)
                                  :keep (.keepLease (UpdateOptions/defaults))
                                  (.lease (UpdateOptions/defaults) (duration (if (= :forever lease) Write/FOREVER lease))))
         ^UpdateOptions options (cond-> options keep-steps (.keepSteps))
         ^Map values (into {} (map (fn [[k v]] [(str k) (stored v)])) values)]
     (on-either space update (->template template) values options))))

(defn increment!
  "Adds to a field of a match, and returns the sum, or nil without a match. In a transaction, returns nil, and
  without a match the commit fails with CONDITION_FAILED. Option: :wait, true to wait for its turn instead, or
  (not in a transaction) how long to wait for that."
  ([space template field delta] (increment! space template field delta nil))
  ([space template field delta options]
   (let [wait (:wait (checked options :wait))
         template (->template template)
         ^Number delta (stored delta)]
     (cond
       (true? wait) (on-either space incrementOrWait template (str field) delta)
       wait (.orElse (.incrementOrWait (waiting space) template (str field) delta (duration wait)) nil)
       :else (let [^Optional sum (on-either space increment template (str field) delta)]
               (some-> sum (.orElse nil)))))))

(defn read-page
  "Like `read-many`, but returns a map of :tuples and :cursor. Pass the :cursor for the next page, unless it is nil."
  [^Space space template options]
  (let [{:keys [limit cursor states] :or {limit 1000}} (checked options :limit :cursor :states :order-by :descending)
        page (.readPage space (sorted-template template options) (int limit) cursor (constants State states))]
    {:tuples (mapv <-tuple (.tuples page)), :cursor (.cursor page)}))

(defn sum "Adds up a field of all matches, on the server." [^Reads space template field]
  (.sum space (->template template) (str field) (constants State nil)))

(defn min "Returns the lowest value of a field in all matches, or nil." [^Reads space template field]
  (plain (.orElse (.min space (->template template) (str field) (constants State nil)) nil)))

(defn max "Returns the highest value of a field in all matches, or nil." [^Reads space template field]
  (plain (.orElse (.max space (->template template) (str field) (constants State nil)) nil)))

;;; Work

(def ^:dynamic ^Claim *claim* "The dev.tuplet.Claim of the running handler." nil)

(defn- claim ^Claim []
  (or *claim* (throw (IllegalStateException. "call this in with-claim, or in a worker without :batch"))))

(defn- ->results
  "Lazy results belong to the handler, so their exceptions are retried. Other values than tuples are not."
  ^List [results]
  (when (= ::slept results)
    (throw (.noRetry (Failure. (str "the handler has returned the result of sleep!, which would complete the job; to run the job "
                                    "again later, use snooze!; to complete it after the sleep, return nil")))))
  (dorun (tree-seq coll? seq results))
  (try (->tuples results)
       (catch IllegalArgumentException error
         (throw (.noRetry (Failure. (str "the results can never be stored: " (ex-message error))))))))

(defn- results-of [^Claim claim f]
  (binding [*claim* claim]
    (->results (f (<-tuple (.tuple claim))))))

(defn- handler ^Handler [f]
  (let [run (bound-fn* results-of)]
    (when f (reify Handler (handle [_ claim] (run claim f))))))

(defn- batch-handler [f]
  (let [run (bound-fn [tuples]
              (let [outcomes (f tuples)]
                (if (sequential? outcomes) (vec outcomes) (map (constantly outcomes) tuples))))]
    (reify Batch$Handler
      (handle [_ batch]
        (let [outcomes (run (mapv <-tuple (.tuples batch)))]
          (when (not= (core/count outcomes) (core/count (.claims batch)))
            (throw (IllegalArgumentException. "the handler must return nil, or an outcome for each job")))
          (doseq [[claim outcome] (map vector (.claims batch) outcomes)]
            (try (if (instance? Throwable outcome) (throw outcome) (.complete batch claim (->results outcome)))
                 (catch Exception error (.fail batch claim error)))))))))

(defn- step-changes ^StepChanges [changes]
  (let [{:keys [renamed added removed]} (checked changes :renamed :added :removed)
        names #(into-array String (map stored %))]
    (-> ^StepChanges (reduce-kv #(.renamed ^StepChanges %1 (stored %2) (stored %3)) (StepChanges/none) renamed)
        (.added (names added))
        (.removed (names removed)))))

(defn- with-option [^WorkerOptions options k v]
  (case k
    :concurrency (.concurrency options v)
    :claim-timeout (.claimTimeout options (duration v))
    :max-errors (.maxErrors options v)
    :max-crashes (.maxCrashes options v)
    :deadline (.deadline options (duration v))
    :batch (.batch options v)
    :batch-wait (.batchWait options (duration v))
    :offline-timeout (.offlineTimeout options (duration v))
    :on-failure (.onFailure options (reify BiConsumer (accept [_ error claim] (v error claim))))
    :step-changes (.stepChanges options (step-changes v))
    :on-dead options
    (throw (IllegalArgumentException. (str "unknown option " k "; see (doc worker)")))))

(defn worker
  "Starts a worker, which calls f with each match. f must return tuples or nil: any other value makes the
  job dead. The tuples are written when the match is removed. If f throws or the process dies, the job is retried.
  Options: :concurrency, :claim-timeout, :max-errors, :max-crashes, :deadline, :batch, :batch-wait,
  :offline-timeout and :on-failure, as in WorkerOptions, :on-dead, a function like f, and :step-changes, such as
  {:renamed {:charge :charge-card} :added [:check] :removed [:fax]}. With :batch, f gets
  a vector of matches, and returns nil, or for each its tuples or an exception."
  (^Worker [space template f] (worker space template f nil))
  (^Worker [^Space space template f {:keys [batch on-dead] :as options}]
   (let [options (reduce-kv #(cond-> %1 %3 (with-option %2 %3)) (WorkerOptions/defaults) options)]
     (if batch
       (.batchWorker space (->template template) options (batch-handler f) (handler on-dead))
       (.worker space (->template template) options (handler f) (handler on-dead))))))

(defn await "Waits until a worker exits. Throws if it cannot continue." [^Worker worker]
  (.await worker))

(defn call-with-claim "See `with-claim`." [^Space space template f]
  (with-open [claim (.claim space (->template template))]
    (try (let [results (results-of claim f)]
           (when (or (seq results) (not (.hasOutcome claim)))
             (.complete claim ^List results)))
         (catch Failure failure (.fail claim failure) (throw failure)))))

(defmacro with-claim
  "Waits for a match and binds it. The body returns results, like a handler. If it throws, the tuple is put back."
  [[tuple space template] & body]
  `(call-with-claim ~space ~template (fn [~tuple] ~@body)))

(defn step!
  "Calls f with a key that is the same for each attempt, and stores its result. A retry skips the step."
  [name f]
  (plain (.step (claim) (stored name) Object (reify Claim$Step (run [_ key] (stored (f key)))))))

(defn sleep!
  "Pauses the job without a worker, for a time or until an inst. The handler then runs again, and skips its steps."
  [name time]
  (if (inst? time)
    (.sleepUntil (claim) (stored name) (stored time))
    (.sleep (claim) (stored name) (duration time)))
  ::slept)

(defn snooze! "Ends this run of the handler, and runs it again after a time. The job keeps its steps, and counts no failure."
  [time]
  (.snooze (claim) (duration time)))

(defn wait-for!
  "Like `sleep!`, but takes a match. Returns it, or nil after the :timeout, which can be an inst."
  [name template & [options]]
  (let [timeout (:timeout (checked options :timeout))]
    (<-tuple (first (if (inst? timeout)
                      (.waitUntil (claim) (stored name) (->template template) 1 (stored timeout))
                      (.waitFor (claim) (stored name) (->template template) 1 (some-> timeout duration)))))))

(defn- returned-tuples [returned]
  (when (and (sequential? returned) (not (read? returned)))
    ;; A nil is the result of a change, as in (map #(write! tx %) tuples).
    (let [tuples (remove nil? returned)]
      (when (some read? tuples)
        (throw (IllegalArgumentException. "the function of complete! has returned tuples that it has read; call write!, or end with nil")))
      (->tuples tuples))))

(defn complete!
  "Like `transact!`, but the same commit completes the running job, and writes the new tuples that f returns.
  Returns nil, which the handler must return too."
  [f]
  (.completeAndGet (claim) (body (fn [tx] (write-many! tx (returned-tuples (f tx)))))))

(defn transact-step!
  "Like `step!`, but calls f with a transaction, which commits together with the result."
  [name f]
  (plain (.transact (claim) (stored name) Object (body (comp stored f)))))

(defn failure
  "Returns an exception for a handler. Options: :retry-in, and :retry false to make the tuple dead."
  ([reason] (failure reason nil))
  ([^String reason options]
   (let [{:keys [retry retry-in] :or {retry true}} (checked options :retry :retry-in)]
     (cond-> (Failure. reason)
       retry-in (.retryIn (duration retry-in))
       (not retry) (.noRetry)))))

(defn cancel!
  "Cancels all matching jobs, so that they go to :on-dead. Returns their number."
  ([space template] (cancel! space template ""))
  ([space template ^String reason]
   (if (instance? Transaction space)
     (.cancel ^Transaction space (->template template) reason)
     (.cancel ^Space space (->template template) reason (constants State nil)))))

(defn redrive! "Retries all matching jobs that have failed. Returns their number." [^Space space template]
  (.redrive (.jobs space) (->template template) (constants State nil)))

;;; Events, views and schedules

(defn notify
  "Calls f with a map of :kind, :tuple, :old, :id, :reason, :outcome and :at for what happens to matches. Returns
  a subscription to close. Options: :kinds, such as [:written], and :from, which is :now, :all or :oldest."
  (^AutoCloseable [space template f] (notify space template f nil))
  (^AutoCloseable [^Space space template f options]
   (let [{:keys [from kinds] :or {from :now}} (checked options :from :kinds)
         f (bound-fn* f)]
     (.notify space (->template template) ^Subscription$From (constant Subscription$From from)
              (reify Consumer
                (accept [_ event]
                  (let [^Event event event]
                    (f {:kind (keyword (string/lower-case (.kind event))), :tuple (<-tuple (.tuple event))
                        :old (<-tuple (.old event)), :id (.id event), :reason (.reason event), :at (.at event)
                        :outcome (some-> (.outcome event) string/lower-case keyword)}))))
              ^"[Ldev.tuplet.Event$Kind;" (constants Event$Kind kinds)))))

(defn view
  "Returns a live local copy of all matches. `get` finds a tuple by (key-of tuple),
  and `deref` returns a map of all."
  ^AutoCloseable [^Space space template key-of]
  (let [key-in #(key-of (<-tuple %))
        ^View view (.view space (->template template) (reify Function (apply [_ tuple] [(key-in tuple)])))]
    (reify
      ILookup
      (valAt [this k] (.valAt this k nil))
      (valAt [_ k missing] (or (<-tuple (.orElse (.get view [k]) nil)) missing))
      Counted
      (count [_] (.size view))
      IDeref
      (deref [this] (into {} (keep #(let [k (key-in %)] (some->> (core/get this k) (vector k)))) (.values view)))
      AutoCloseable
      (close [_] (.close view)))))

(defn schedule!
  "Schedules a recurring write of a tuple. `every` is an interval, or a cron expression in
  the time zone :zone, by default UTC. Returns the next run."
  ([space name every tuple] (schedule! space name every tuple nil))
  ([^Space space name every tuple options]
   (let [zone (ZoneId/of (str (:zone (checked options :zone) "UTC")))]
     (.orElse (if (string? every)
                (.set (.schedules space) name every zone (->tuple tuple))
                (.set (.schedules space) name (duration every) (->tuple tuple)))
              nil))))

(defn unschedule! "Removes a schedule. Returns whether there was one." [^Space space name]
  (.delete (.schedules space) name))
